//go:build unix

package testenv

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// printingMember returns a member whose process prints $GREETING and its command line, then exits.
func printingMember(t *testing.T) *Member {
	t.Helper()
	n := Loopback("data", []int{1, 2, 3, 4})[0]
	m, err := NewMember("current", Plain(), n, filepath.Join(t.TempDir(), "log"))
	Must(t, err)
	m.Wrapper = []string{"sh", "-c", `echo "$GREETING" "$@"`, "sh"}
	m.Env = []string{"GREETING=hello"}
	return m
}

func TestMemberCommandLine(t *testing.T) {
	m := printingMember(t)
	expect := func(launchErr error, want string) {
		t.Helper()
		Must(t, launchErr)
		Must(t, m.Process().Wait())
		if got := strings.TrimSpace(m.Output()); got != want {
			t.Errorf("the member printed\n%s\nwant\n%s", got, want)
		}
	}
	const identity = " serve --name n1 --data-dir data/n1 --peer-listen 127.0.0.1:1"
	m.Configure("--peers", Members{m}.Peers(), "--nats-routes", Members{m}.Routes("nats://"))
	expect(m.LaunchBinary("released"), "hello released"+identity+
		" --nats-listen 127.0.0.1:3 --http-listen 127.0.0.1:4 --nats-cluster-listen 127.0.0.1:2"+
		" --cluster test --peers n1=127.0.0.1:1 --nats-routes nats://127.0.0.1:2")

	m.Set("--cluster", "other")
	m.JoinAt("a:1", "b:1")
	m.UseExternalNATS("nats://c:1")
	expect(m.Launch(), "hello current"+identity+
		" --http-listen 127.0.0.1:4 --cluster other --join a:1,b:1 --nats-external nats://c:1")
}

// recordingTest collects the cleanups and failures of a test.
type recordingTest struct {
	testing.TB
	cleanups []func()
	failures []string
}

func (r *recordingTest) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func (r *recordingTest) Errorf(format string, args ...any) {
	r.failures = append(r.failures, fmt.Sprintf(format, args...))
}

func TestClusterEndChecksRemovedMembers(t *testing.T) {
	for mayDiverge, want := range map[bool][]string{
		false: {`n1 logged "this node's state differs from", want equal states`},
		true:  nil,
	} {
		m := printingMember(t)
		m.Wrapper = []string{"sh", "-c", "exec sleep 1000"}
		m.MayDiverge = mayDiverge
		Must(t, os.WriteFile(m.Log, []byte(divergence+" n2\n"), 0o600))
		c := &Cluster{Members: Members{m}}
		r := &recordingTest{TB: t}
		c.EndWith(r)
		Must(t, m.Launch())
		c.Members = c.Others(m)

		r.cleanups[0]()
		if pid := m.PID(); pid != 0 {
			t.Errorf("PID returned %d after the cleanup, want 0", pid)
		}
		if !slices.Equal(r.failures, want) {
			t.Errorf("with MayDiverge %v, the cleanup reported %q, want %q", mayDiverge, r.failures, want)
		}
	}
}
