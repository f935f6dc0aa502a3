package main

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/pkg/client/coorddtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// want is the expected output of each demo.
var want = map[string]string{
	"exclusive": "lock is held by other client\nacquired until this function returns; ctx is canceled if the lock is lost: <nil>\n",
	"reentrant": "acquired twice, same fencing token: true\nreleased once, still held: true\n",
	"all":       "both locks held, with different fencing tokens: true\n",
	"deadlock":  "second request fails immediately with a deadlock error: true\nfirst request proceeds: <nil>\n",
	"shared":    "two readers block a writer: true\nwriter acquired the lock\n",
	"semaphore": "2 of 3 permits in use, acquiring 2 more fails: true\nacquired the last permit\n",
	"election":  "leader is 10.0.0.1:8080\nleader is 10.0.0.2:9090\n",
	"barrier":   "all three passed: true\n",
	"latch":     "open: true\n",
	"paused": ` 0 s  a holds the lock with fencing token 1; balance 90
 0 s  a is paused
20 s  a's lease has expired; b holds the lock with fencing token 2; balance 50
20 s  a, which checked its lock just before the pause, writes: stale exclusive hold: fence 1 is superseded by fence 2
20 s  a checks its lock: session expired
20 s  balance 50
`,
	"lost": "after a 7 s outage: <nil>\nafter a 16 s outage: session expired\n",
}

func TestDemosRun(t *testing.T) {
	t.Parallel()
	for _, name := range names() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out bytes.Buffer
			var err error
			if f := standaloneDemos[name]; f != nil {
				err = f(t.Context(), &out)
			} else {
				s := coorddtest.New(t)
				err = demos[name](t.Context(), s.Client(), &out)
			}
			if err != nil || out.String() != want[name] {
				t.Errorf("got error %v and output:\n%s", err, out.String())
			}
		})
	}
}

// TestDemoOutputMatchesGuide checks that the guide shows the output of the paused demo.
func TestDemoOutputMatchesGuide(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/locks.md")
	if err != nil {
		t.Fatal(err)
	}
	shown := strings.ReplaceAll(string(guide), "\n    ", "\n")
	if !strings.Contains(shown, want["paused"]) {
		t.Errorf("the guide lacks the output of the paused demo, want:\n%s", want["paused"])
	}
}

// The guide's rule for choosing a TTL must hold whenever the outage begins between two renewals.
func TestHolderSurvivesOutageOfAlmostHalfTheTTL(t *testing.T) {
	t.Parallel()
	for begin := time.Duration(0); begin <= 5*time.Second; begin += 490 * time.Millisecond {
		s := coorddtest.New(t)
		l, err := s.Client().Lock(t.Context(), "account/7")
		if err != nil {
			t.Fatal(err)
		}
		s.Advance(begin)
		s.Outage(7 * time.Second)
		s.Advance(15 * time.Second)
		if err := l.Valid(); err != nil {
			t.Errorf("after an outage of 7 s that began at %v, Valid returned %v, want nil", begin, err)
		}
	}
}

func TestUsage(t *testing.T) {
	t.Parallel()
	if err := run([]string{"nothing"}, &bytes.Buffer{}); err == nil || !strings.Contains(err.Error(), "election|exclusive") {
		t.Errorf("got error %v, want the usage", err)
	}
}
