package service

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/raft"
)

func TestVersionIgnoresUnreportedMember(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	for _, c := range []struct {
		version  uint32
		upgraded bool
		code     string
	}{{0, true, ""}, {3, false, "BUSY"}} {
		b.node.config.Store(&raft.Configuration{Members: []raft.Member{
			{ID: 1, Name: "n1", Version: machine.CommandVersion}, {ID: 2, Name: "n2", Learner: true, Version: c.version}}})
		if upgraded := b.s.VersionLimit() >= version.V030; upgraded != c.upgraded {
			t.Errorf("with a member of version %d, upgraded is %v", c.version, upgraded)
		}
		if known := b.s.handlerNode().Supports(machine.KindLockDone); known != c.upgraded {
			t.Errorf("with a member of version %d, lock.done is available: %v", c.version, known)
		}
		b.request("lock.take.a", `{}`).Coded(t, c.code)
	}
}

func TestTakeWaitsForRollingUpgrade(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	b.node.version.Store(4)
	if o := b.request("lock.take.x", `{}`); o.Code() != "BUSY" || !strings.Contains(o.Object("error").Str("message"), "until all cluster members are upgraded") {
		t.Errorf("%v", o)
	}
}

func TestFirstJobAfterUpgradeEnablesRecords(t *testing.T) {
	t.Parallel()
	const job = `"metadata":{"once":"k"}`
	for subject, body := range map[string]string{
		"lock.take.x":      `{` + job + `}`,
		"lock.acquire.x":   `{SESSION,"seq":1,` + job + `}`,
		"lock.acquire-all": `{SESSION,"seq":1,"names":["x","y"],` + job + `}`,
		"batch":            `{SESSION,"commands":[{"seq":1,"verb":"lock.acquire","name":"x","body":{` + job + `}}]}`,
	} {
		t.Run(subject, func(t *testing.T) {
			b := newBench(t, Limits{}, Timing{})
			send := func(subject, body string, want bool) {
				t.Helper()
				b.request(subject, body).Coded(t, "")
				if got := b.s.sm.jobsEnabled.Load(); got != want {
					t.Fatalf("after %s, job records are enabled: %t, want %t", subject, got, want)
				}
			}
			b.node.version.Store(version.V030)
			send("lock.take.early", `{`+job+`}`, false)
			b.node.version.Store(version.V040)
			send("lock.take.plain", `{}`, false)
			opened := b.request("session.open", `{}`)
			session := `"session":"` + opened.Str("session") + `","secret":"` + opened.Str("secret") + `"`
			send(subject, strings.Replace(body, "SESSION", session, 1), true)
		})
	}
}

func TestFenceAdvanceWithoutEffectWritesNoEntry(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	advance := func(fields string) object {
		clock := b.s.cfg.WallClock().Format(time.RFC3339Nano)
		return b.admin("fence.advance", fmt.Sprintf(`{%s,"clock":%q}`, fields, clock))
	}
	first := advance(`"above":"100"`) // the log now has the format of the command
	first.Coded(t, "")
	advance(`"above":"9000000000"`).Coded(t, "BAD_REQUEST")
	advance(`"above":"9000000000000000000","confirm":true`).Coded(t, "BAD_REQUEST")
	last := advance(`"above":"7"`)
	if got, want := last.Str("index"), first.Str("index"); got != want {
		t.Errorf("after three advances without an effect, the index is %s, want %s", got, want)
	}
	if got := last.Str("fence"); got != "100" {
		t.Errorf("an advance below the counter returned the fence %q, want 100", got)
	}
}
