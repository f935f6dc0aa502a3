package service

import (
	"fmt"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
)

func TestRefusalsAtTheQuotaOfMarksAreCounted(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	e := handler.Errorf(coorddv1.CodeQuota, "full")
	if b.s.responder.count(&call{Request: handler.Request{View: machine.New().Live()}}, e); b.seen.quota.Load() != 1 {
		t.Errorf("%v was counted %d times", e, b.seen.quota.Load())
	}
	if kind := machine.KindLockDone.QuotaLabel(); kind != "marks" {
		t.Errorf("a mark that has no room counts among %s", kind)
	}
}

func TestNoJobBeginsThatAMemberCouldNotMark(t *testing.T) {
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
