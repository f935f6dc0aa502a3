//go:build e2e

package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
)

// newCertificateRun returns a run whose actors have a certificate for the namespace "billing" and
// no password. The function rotate replaces the key and then the certificate.
func newCertificateRun(t *testing.T, nodes int) (s *scenarioRun, rotate func(lifetime time.Duration)) {
	profile := testenv.Production(t)
	name := profile.AddWorkload(t, "api", "billing")
	ca := testenv.NewWorkloadCA(t)
	caFile, _ := ca.Write(t, t.TempDir())
	dir := t.TempDir()
	cert, key := ca.Issue(t, time.Hour, name).Write(t, dir)
	s = &scenarioRun{
		clientScenario: clientScenario{
			actors: func(a *actor) bool { return a.form == lockForm && !ofKind(goClient, cliClient)(a) },
			ttl:    2 * scenarioTTL, wait: time.Hour, timeout: 30 * time.Second, java: true,
		},
		t:       t,
		connect: map[string]string{"ca": profile.CA, "cert": cert, "key": key},
	}
	flags := append([]string{"--client-tls-ca", caFile}, testenv.ChartTimeouts...)
	s.cluster = testenv.StartCluster(t, buildBinary(t), profile, nodes, flags...)
	testenv.Must(t, testenv.Poll("the operator's connection", func() (err error) {
		s.operator, err = client.Connect(t.Context(), s.cluster.NATSURLs(), client.WithNamespace("billing"),
			client.WithNATSOptions(natstest.Options(profile, profile.Operator)...))
		return err
	}))
	t.Cleanup(func() { _ = s.operator.Close() }) // the operator holds no lock
	s.listLeaderFirst()
	return s, func(lifetime time.Duration) { ca.Issue(t, lifetime, name).Write(t, dir) }
}

// isDenied checks the error's code, and its class in the clients that have one for each code.
func isDenied(s *scenarioRun, actors []*actor) {
	s.run(actors, mentions("ended DENIED"), except(ofKind(javaClient), mentions("Denied")))
}

func TestClientsCertificateLogin(t *testing.T) {
	t.Parallel()
	s, rotate := newCertificateRun(t, 1)
	s.run(s.startActors(), startCall, works, keepsLockFor(0), finishWork, endsWith("ok"), lockIsFree)

	s.connect["namespace"] = testenv.Namespace
	s.run(s.startActors(), startCall, endsWith("error"), isDenied)

	delete(s.connect, "namespace")
	rotate(-time.Minute)
	s.run(s.startActors(), startCall, endsWith("error"), isDenied, mentions("expired"))
}

// A holder and a waiter of each client outlive three certificates and a leader.
func TestClientsCertificateRotation(t *testing.T) {
	t.Parallel()
	const lifetime = 20 * time.Second
	s, rotate := newCertificateRun(t, 3)
	holders := s.startActors()
	waiters := s.startActors()

	// The actors have not connected yet, so each connection gets a short-lived certificate.
	rotate(lifetime)
	done := make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for {
			select {
			case <-t.Context().Done():
				return
			case <-time.After(time.Second):
				rotate(lifetime)
			}
		}
	}()

	tickets := make(map[*actor]uint64)
	keepsTicket := eachActor(func(s *scenarioRun, a *actor) error {
		queue := s.lockInfo(a).Queue
		if len(queue) != 1 {
			return fmt.Errorf("the lock has the waiters %+v, want one", queue)
		}
		if want, ok := tickets[a]; ok && queue[0].Ticket != want {
			return fmt.Errorf("the waiter has ticket %d, want %d", queue[0].Ticket, want)
		}
		tickets[a] = queue[0].Ticket
		return nil
	})
	s.run(holders, startCall, works)
	s.run(waiters, startCall, queueHas(1), keepsTicket)
	s.run(holders, keepsLockFor(lifetime))

	s.listLeaderFirst()
	s.cluster.Members[0].Kill()
	s.run(holders, keepsLockFor(2*lifetime))
	s.run(waiters, keepsTicket)

	s.run(holders, finishWork, prints("valid"), endsWith("ok"))
	s.run(waiters, works, finishWork, prints("valid"), endsWith("ok"), lockIsFree)
}
