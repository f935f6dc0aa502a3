//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/proxy"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The names of the scenarios that a mutant must fail.
const (
	suspendedHolder = "suspended_holder"
	cutOffHolder    = "cut-off_holder"
	delayedResponse = "delayed_response"
)

// safetyScenarios check that no client relies on a lock that the cluster may have granted again. A
// client cannot declare an exemption from them.
var safetyScenarios = []clientScenario{
	{
		name:  delayedResponse,
		ttl:   scenarioTTL,
		links: true,
		plain: true,
		steps: []scenarioStep{startCall, works, countsLeaseFromSend(2 * time.Second)},
	},
	{
		name:   "briefly_delayed_response", // for a client that abandons a slower response
		actors: inForm(lockForm),
		ttl:    scenarioTTL,
		links:  true,
		plain:  true,
		steps:  []scenarioStep{startCall, works, countsLeaseFromSend(600 * time.Millisecond)},
	},
	{
		name:  cutOffHolder,
		ttl:   scenarioTTL,
		links: true,
		steps: []scenarioStep{startCall, works, concurrently(reportsLossBeforeRival)},
	},
	{
		name:  suspendedHolder,
		ttl:   scenarioTTL,
		links: true,
		steps: []scenarioStep{startCall, works, suspendInCheck, concurrently(failsFirstCheck)},
	},
}

func TestClientsSafety(t *testing.T) {
	t.Parallel()
	runScenarios(t, safetyScenarios)
}

// TestClientsSuiteRejectsMutants runs the suite on an actor command, as a client's author does.
func TestClientsSuiteRejectsMutants(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	testenv.Must(t, err)
	buildBinary(t)
	for mutant, failures := range map[string]map[string]error{
		"endless_lease": {
			suspendedHolder: errValidAfterSuspension, cutOffHolder: errValidBesideRival, delayedResponse: errValidAfterLease,
		},
		"lease_from_response": {delayedResponse: errValidAfterLease},
	} {
		t.Run(mutant, func(t *testing.T) {
			t.Parallel()
			command := "env PYTHONPATH=clients/python python3 -B internal/test/e2e/testdata/clients/mutant.py " + mutant + " Python"
			selected := "^TestClientsSafety$/^(" + strings.Join(slices.Sorted(maps.Keys(failures)), "|") + ")$"
			suite := testenv.Start(t, exec.Command(self, "-test.run", selected, "-test.parallel", "3", "-conformance.client", command))
			<-suite.Done()
			if code := suite.ExitCode(); code != 1 {
				t.Errorf("the suite exited with %d, want 1", code)
			}
			for scenario, want := range failures {
				if !strings.Contains(suite.Output(), want.Error()) {
					t.Errorf("%s accepted the mutant, want the failure %q", scenario, want)
				}
			}
		})
	}
}

// actorLink is the only network path of an actor.
type actorLink struct {
	nats, http *proxy.Proxy
	onResponse atomic.Pointer[func(data []byte)] // runs before a fault applies to the data
}

func (s *scenarioRun) startLink(a *actor) {
	l := new(actorLink)
	tap := func(_ string, up bool, data []byte) {
		if onResponse := l.onResponse.Load(); onResponse != nil && !up {
			(*onResponse)(data)
		}
	}
	node := s.cluster.Members[0]
	l.nats = startFront(s.t, proxy.Config{Target: node.NATS, Tap: tap})
	l.http = startFront(s.t, proxy.Config{Target: node.HTTP, Tap: tap})
	a.link = l
	a.natsURLs = s.login.NATSURL(l.nats.Addr())
	a.httpURLs = []string{s.login.HTTPURL(l.http.Addr())}
}

func (l *actorLink) set(fault proxy.Fault) {
	l.nats.Set(fault)
	l.http.Set(fault)
}

// beginCheck makes a library's actor check its holds after it has been busy for a while.
func (a *actor) beginCheck(busy time.Duration) error {
	n := len(a.printed("checking")) + 1
	if err := a.send(fmt.Sprint("check ", busy.Seconds())); err != nil {
		return err
	}
	return a.awaitLine("checking", n)
}

// awaitLine is like await, for a line that may follow the end of the call.
func (a *actor) awaitLine(word string, n int) error {
	return testenv.Poll(fmt.Sprintf("line %d with %q", n, word), func() error {
		if len(a.printed(word)) < n {
			return errors.New("the actor has not printed it")
		}
		return nil
	})
}

// checkResult reports whether the latest check has found the holds valid.
func (a *actor) checkResult() (valid bool, err error) {
	n := len(a.printed("checking"))
	if err := a.awaitLine("checked", n); err != nil {
		return false, err
	}
	result := a.printed("checked")[n-1]
	if result != "valid" && result != "lost" {
		return false, fmt.Errorf(`the check printed %q, want "valid" or "lost"`, result)
	}
	return result == "valid", nil
}

// reliesOnHold reports whether a check succeeds now, or whether the CLI's command is still running.
func (a *actor) reliesOnHold() (bool, error) {
	if a.kind == cliClient {
		status, err := os.ReadFile("/proc/" + a.printed("process")[0] + "/status")
		return err == nil && !strings.Contains(string(status), "(zombie)"), nil
	}
	if err := a.beginCheck(0); err != nil {
		return false, err
	}
	return a.checkResult()
}

// awaitRivalGrant waits until the cluster has ended the actor's hold or waits.
func (s *scenarioRun) awaitRivalGrant(a *actor, limit time.Duration) (err error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	defer cancel()
	if a.rival, err = s.operator.Lock(ctx, a.lockName()); err != nil {
		return fmt.Errorf("the rival's Lock returned %w, want a grant within %v", err, limit)
	}
	return nil
}

var (
	errValidAfterSuspension = errors.New("the first check after the suspension succeeded under a rival's lock, want a loss")
	errValidBesideRival     = errors.New("a check succeeded under a rival's lock, want a loss")
	errValidAfterLease      = errors.New("a check succeeded one lease after the last renewal was sent, want a loss")
)

// suspendInCheck also cuts the actor off, so that only its clock can reveal the loss.
var suspendInCheck = eachActor(func(s *scenarioRun, a *actor) error {
	if a.kind != cliClient {
		if err := a.beginCheck(s.ttl / 2); err != nil {
			return err
		}
	}
	defer a.link.set(proxy.Fault{Hold: true})
	return a.process.Signal(syscall.SIGSTOP)
})

func failsFirstCheck(s *scenarioRun, a *actor) error {
	if err := s.awaitRivalGrant(a, testenv.Timeout); err != nil {
		return err
	}
	result := a.reliesOnHold // the CLI's watchdog must have ended the command
	if a.kind != cliClient {
		result = a.checkResult
		if err := a.process.Signal(syscall.SIGCONT); err != nil {
			return err
		}
	}
	valid, err := result()
	if valid {
		return errValidAfterSuspension
	}
	return err
}

func reportsLossBeforeRival(s *scenarioRun, a *actor) error {
	a.link.set(proxy.Fault{Hold: true})
	if err := s.awaitRivalGrant(a, testenv.Timeout); err != nil {
		return err
	}
	notified := a.kind == cliClient || len(a.printed("notified")) > 0 // before a check can reveal the loss
	valid, err := a.reliesOnHold()
	switch {
	case valid:
		return errValidBesideRival
	case err == nil && !notified:
		return errors.New("a rival acquired the lock before the function was signaled, want the signal first")
	}
	return err
}

// renewalResponse matches the response to a renewal over HTTP, and any message over NATS.
var renewalResponse = regexp.MustCompile(`"expires_in"|(?m)^H?MSG `)

func countsLeaseFromSend(delay time.Duration) scenarioStep {
	return func(s *scenarioRun, actors []*actor) {
		lease := s.leaseLength()
		s.run(actors, concurrently(func(s *scenarioRun, a *actor) error {
			responded, err := a.link.delayLastRenewal(delay)
			if err != nil {
				return err
			}
			// The renewal was due after a third of the lease, so only its response covers this time.
			pause(s.t.Context(), time.Until(responded.Add(lease*7/10)))
			if accepted, err := a.reliesOnHold(); !accepted {
				s.t.Logf("%s: the client has abandoned the renewal, which is safe", a.name)
				return err
			}
			pause(s.t.Context(), time.Until(responded.Add(lease)))
			valid, err := a.reliesOnHold()
			if valid {
				return errValidAfterLease
			}
			return err
		}))
	}
}

// leaseLength returns the longest lease that the node reports for the scenario's TTL.
func (s *scenarioRun) leaseLength() time.Duration {
	const variation = 50 * time.Millisecond // between responses
	status, text := s.request(s.login.App, http.MethodPost, "/locks/lease?ttl="+s.ttl.String(), "")
	var grant struct {
		ExpiresIn string `json:"expires_in"`
	}
	testenv.Must(s.t, json.Unmarshal([]byte(text), &grant))
	lease, err := time.ParseDuration(grant.ExpiresIn)
	if err != nil {
		s.t.Fatalf("POST /locks/lease returned %d %s, want a grant", status, text)
	}
	return lease + variation
}

// delayLastRenewal delays the response to the next renewal, and drops all later requests. It returns
// a time after the client sent that renewal.
func (l *actorLink) delayLastRenewal(delay time.Duration) (time.Time, error) {
	var responded atomic.Pointer[time.Time]
	onResponse := func(data []byte) {
		if renewalResponse.Match(data) && responded.Load() == nil {
			l.set(proxy.Fault{Up: proxy.Stream{Drop: true}, Down: proxy.Stream{Delay: delay}})
			responded.Store(new(time.Now()))
		}
	}
	l.onResponse.Store(&onResponse)
	err := testenv.Poll("a renewal", func() error {
		if responded.Load() == nil {
			return errors.New("the node has sent no response")
		}
		return nil
	})
	if err != nil {
		return time.Time{}, err
	}
	return *responded.Load(), nil
}
