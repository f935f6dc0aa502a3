//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
	"github.com/coordd/coordd/pkg/client"
)

// workloadSite is a production cluster, and the files of its certificate user "billing".
type workloadSite struct {
	*testenv.Cluster
	t         *testing.T
	binary    string
	ca        *testenv.Certificate
	name      string // in the user's certificates
	dir       string
	cert, key string
}

func startWorkloadSite(t *testing.T, size int) *workloadSite {
	t.Helper()
	p := testenv.Production(t)
	s := &workloadSite{t: t, binary: buildBinary(t), ca: testenv.NewWorkloadCA(t), dir: t.TempDir()}
	s.name = p.AddWorkload(t, "billing", "billing")
	s.cert, s.key = s.ca.Issue(t, time.Hour, s.name).Write(t, s.dir)
	caFile, _ := s.ca.Write(t, t.TempDir())
	s.Cluster = testenv.StartCluster(t, s.binary, p, size, append([]string{"--client-tls-ca", caFile}, testenv.ChartTimeouts...)...)
	return s
}

func (s *workloadSite) connect(namespace string) *client.Client {
	s.t.Helper()
	c, err := client.Connect(s.t.Context(), s.NATSURLs(), client.WithNamespace(namespace),
		client.WithTTL(30*time.Second), client.WithTimeout(testenv.Timeout),
		client.WithNATSOptions(nats.RootCAs(s.Profile.CA), nats.UserInfo("billing", ""), nats.ClientCert(s.cert, s.key)))
	testenv.Must(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() }) // the nodes are stopped next
	return c
}

// lockRun returns a `coordd lock run` command. A flag in args overrides the defaults.
func (s *workloadSite) lockRun(args ...string) *exec.Cmd {
	return exec.Command(s.binary, append([]string{"lock", "run", "--nats-url", s.NATSURLs(), "--tls-ca", s.Profile.CA,
		"--tls-cert", s.cert, "--tls-key", s.key, "--user", "billing", "--namespace", "billing",
		"--ttl", "30s", "--timeout", "1m"}, args...)...)
}

type workloadSiteResponse struct {
	Token, Fence string
	Error        struct {
		Code      string
		Retryable bool
	}
}

// curl sends a request, and retries at the next node as docs/http.md describes.
func (s *workloadSite) curl(ctx context.Context, method, path, header string) (r workloadSiteResponse, err error) {
	for attempt := 0; ; attempt++ {
		url := s.Members[attempt%len(s.Members)].HTTPURL + "/api/v1" + path
		out, err := exec.CommandContext(ctx, "curl", "-sS", "--noproxy", "*", "--cacert", s.Profile.CA,
			"--cert", s.cert, "--key", s.key, "-X", method, "-H", header, url).CombinedOutput()
		r = workloadSiteResponse{}
		if err == nil && json.Unmarshal(out, &r) == nil && !r.Error.Retryable && r.Error.Code != "OUTCOME_UNKNOWN" {
			if r.Error.Code != "" {
				return r, fmt.Errorf("%s %s returned %s, want success", method, path, out)
			}
			return r, nil
		}
		select {
		case <-ctx.Done():
			return r, fmt.Errorf("%s %s returned %q and %v, want a final response", method, path, out, err)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func TestEndToEndCertificateLogin(t *testing.T) {
	t.Parallel()
	s := startWorkloadSite(t, 1)
	ctx, cancel := context.WithTimeout(t.Context(), 3*testenv.Timeout)
	defer cancel()
	for namespace, want := range map[string]struct {
		err  error
		exit int
		code string
	}{"billing": {}, "default": {client.ErrDenied, 6, "DENIED"}} {
		if _, err := s.connect(namespace).Lock(ctx, "go"); !errors.Is(err, want.err) {
			t.Errorf("Lock in %s returned %v, want %v", namespace, err, want.err)
		}
		cmd := s.lockRun("--namespace", namespace, "cli", "--", "true")
		if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != want.exit {
			t.Errorf("lock run in %s returned %v and %q, want exit code %d", namespace, err, out, want.exit)
		}
		r, err := s.curl(ctx, "POST", "/locks/curl?namespace="+namespace, "Idempotency-Key: k")
		if r.Error.Code != want.code || want.code == "" && r.Fence == "" {
			t.Errorf("curl in %s returned %+v and %v, want error code %q", namespace, r, err, want.code)
		}
	}

	expiredCert, expiredKey := s.ca.Issue(t, -time.Minute, s.name).Write(t, t.TempDir())
	otherCert, otherKey := s.ca.Issue(t, time.Hour, s.name+"2").Write(t, t.TempDir())
	for advice, flags := range map[string][]string{
		"requires --user":          {"--user="},
		"expired on":               {"--tls-cert", expiredCert, "--tls-key", expiredKey},
		"lists a name":             {"--tls-cert", otherCert, "--tls-key", otherKey},
		"must not send a password": {"--password", "left-over"},
	} {
		cmd := s.lockRun(append(flags, "cli", "--", "true")...)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != 6 || !strings.Contains(string(out), advice) {
			t.Errorf("lock run %q returned %v and %q, want exit code 6 and %q", flags, err, out, advice)
		}
	}

	// The JVM offers its certificate only if the node names the issuer.
	for offered, ca := range map[bool]*testenv.Certificate{false: testenv.NewWorkloadCA(t), true: s.ca} {
		cert, key := ca.Issue(t, time.Hour, "dns:unrelated.example.org").Write(t, t.TempDir())
		m := s.Members[0]
		cmd := exec.CommandContext(ctx, "java", "testdata/clients/KeyStoreLogin.java", m.HTTPURL, m.NATSURL, cert, key)
		out, err := withLogin(cmd, s.Profile, s.Profile.App).CombinedOutput()
		want := fmt.Sprintf("HTTP 200 certificate=%[1]v\nNATS +OK certificate=%[1]v\n", offered)
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("password login from Java returned %q and %v, want %q", out, err, want)
		}
	}
}

// queues waits for one holder and one waiter of each lock, and returns their sessions.
func (s *workloadSite) queues(c *client.Client, locks ...string) map[string][2]string {
	s.t.Helper()
	sessions := make(map[string][2]string)
	for _, name := range locks {
		info := s.awaitLock(c, name, 1)
		sessions[name] = [2]string{info.Holders[0].Session, info.Queue[0].Session}
	}
	return sessions
}

func (s *workloadSite) awaitLock(c *client.Client, name string, waiters int) (info client.LockInfo) {
	s.t.Helper()
	testenv.Must(s.t, testenv.Poll("lock "+name, func() (err error) {
		info, err = c.LockInfo(s.t.Context(), name)
		if err == nil && (len(info.Holders) != 1 || len(info.Queue) != waiters) {
			return fmt.Errorf("LockInfo returned %+v, want one holder and %d waiters", info, waiters)
		}
		return err
	}))
	return info
}

// rotate replaces the certificate every few seconds until the test ends, as a SPIRE agent does. One
// file holds the certificate and the key, so that a starting client never reads a mismatched pair.
func (s *workloadSite) rotate(lifetime time.Duration) {
	s.cert = filepath.Join(s.dir, "combined.pem")
	s.key = s.cert
	replace := func() error {
		c := s.ca.Issue(s.t, lifetime, s.name)
		if err := os.WriteFile(s.cert+".new", slices.Concat(c.PEM, c.KeyPEM), 0o600); err != nil {
			return err
		}
		return os.Rename(s.cert+".new", s.cert)
	}
	testenv.Must(s.t, replace())
	done := make(chan struct{})
	s.t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		for {
			select {
			case <-s.t.Context().Done():
				return
			case <-time.After(2 * time.Second):
			}
			if err := replace(); err != nil {
				s.t.Errorf("replacing the certificate returned %v, want no error", err)
			}
		}
	}()
}

// A holder and a waiter of Go, the CLI and curl outlive three certificates and a leader.
func TestEndToEndCertificateRotation(t *testing.T) {
	t.Parallel()
	const lifetime = 15 * time.Second
	s := startWorkloadSite(t, 3)
	s.rotate(lifetime)
	ctx, cancel := context.WithTimeout(t.Context(), 3*testenv.Timeout)
	defer cancel()

	holder := s.connect("billing")
	goLock, err := holder.Lock(ctx, "go")
	testenv.Must(t, err)
	cmd := s.lockRun("cli", "--", "cat")
	cliInput, err := cmd.StdinPipe()
	testenv.Must(t, err)
	cliHolder := testenv.Start(t, cmd)
	s.awaitLock(holder, "cli", 0)
	curlLock, err := s.curl(ctx, "POST", "/locks/curl?ttl=40s", "Idempotency-Key: holder")
	testenv.Must(t, err)
	token := "Coordd-Token: " + curlLock.Token

	waiter := s.connect("billing")
	granted := make(chan error, 2)
	go func() {
		_, err := waiter.Lock(ctx, "go")
		granted <- err
	}()
	go func() {
		_, err := s.curl(ctx, "POST", "/locks/curl?ttl=40s&wait=10m", "Idempotency-Key: waiter")
		granted <- err
	}()
	cliWaiter := testenv.Start(t, s.lockRun("cli", "--wait", "10m", "--", "true"))
	before := s.queues(holder, "go", "cli", "curl")

	for rotation := range 3 {
		// After one lifetime, the certificate of every open connection has expired.
		for expiry := time.Now().Add(lifetime); time.Now().Before(expiry); time.Sleep(2 * time.Second) {
			_, err := s.curl(ctx, "PUT", "/locks/curl", token)
			testenv.Must(t, err)
		}
		if rotation == 0 {
			natstest.WaitLeader(t, s.Members).Kill()
		}
	}

	if diff := cmp.Diff(before, s.queues(holder, "go", "cli", "curl")); diff != "" {
		t.Errorf("sessions of the holders and waiters after the rotations (-want +got):\n%s", diff)
	}
	testenv.Must(t, goLock.Valid())
	testenv.Must(t, goLock.Unlock(ctx))
	testenv.Must(t, cliInput.Close())
	_, err = s.curl(ctx, "DELETE", "/locks/curl", token)
	testenv.Must(t, err)
	for range 2 {
		if err := <-granted; err != nil {
			t.Errorf("a wait returned %v, want the lock", err)
		}
	}
	for role, p := range map[string]*testenv.Process{"holder": cliHolder, "waiter": cliWaiter} {
		if err := p.Wait(); err != nil {
			t.Errorf("lock run as the %s returned %v, want exit code 0", role, err)
		}
		t.Logf("output of the %s: %s", role, p.Output())
	}
}
