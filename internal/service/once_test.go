package service

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/machine"
)

func TestMarkQuotaRejectionsAreCounted(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	_, session := b.Session()
	const marks = 10
	b.OK("coord.admin.v1.quota.set", fmt.Sprintf(`{"namespace":"default","marks":%d}`, marks))
	var commands []string
	for fence := 1; fence <= marks; fence++ {
		commands = append(commands,
			fmt.Sprintf(`{"seq":%d,"verb":"lock.acquire","name":"x"}`, 2*fence-1),
			fmt.Sprintf(`{"seq":%d,"verb":"lock.done","name":"x","body":{"fence":%d,"key":"%[2]d"}}`, 2*fence, fence))
	}
	b.OK(base+"batch", fmt.Sprintf(`{%s,"commands":[%s]}`, session, strings.Join(commands, ",")))
	job := `{"key":"k","fence":` + b.request("lock.take.x", `{"ttl":"600s"}`).Str("fence") + `}`
	if b.request("lock.once.x", job).Coded(t, "QUOTA"); b.seen.quota.Load() != 1 {
		t.Errorf("the rejection was counted %d times", b.seen.quota.Load())
	}
	if kind := machine.KindLockDone.QuotaLabel(); kind != "marks" {
		t.Errorf("a mark that has no room counts among %s", kind)
	}
}

func TestJobRequiresMarkSupportOfAllMembers(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	b.node.version.Store(5)
	fence := b.request("lock.take.x", `{"ttl":"600s"}`).Str("fence")
	b.request("lock.once.x", `{"key":"k","fence":`+fence+`}`).Coded(t, "BUSY")
}

func TestLeaderRejectsItsJumpedClockUntilItIsAccepted(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	requests := []string{`{"per":"86400s"}`, `{"cron":"0 2 * * *"}`}
	b.node.skew.Add(int64(24 * time.Hour))
	for _, r := range requests {
		b.request("lock.once.x", r).Coded(t, "TIME_OVERFLOW")
	}
	b.admin("worker.accept-clock", fmt.Sprintf(`{"clock":%q}`, b.node.wall().UTC().Format(time.RFC3339)))
	for _, r := range requests {
		if a := b.request("lock.once.x", r); !strings.HasSuffix(a.Str("key"), "/24h") {
			t.Errorf("%s: %v", r, a)
		}
	}
}
