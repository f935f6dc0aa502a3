package service

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
)

func TestStartsAroundARoundTimeAreOfOnePeriod(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	monday := time.Date(2026, 12, 21, 0, 0, 0, 0, time.UTC).In(time.FixedZone("", 19800))
	for _, per := range []time.Duration{5 * time.Minute, time.Hour, day, 7 * day} {
		for at := monday; at.Sub(monday) <= day; at = at.Add(5 * time.Minute) {
			early, late := periodKey(at.Add(-2*time.Minute), per), periodKey(at.Add(2*time.Minute), per)
			if next := periodKey(at.Add(per-2*time.Minute), per); early != late || next == late {
				t.Fatalf("at %v: %s, %s, then %s", at, early, late, next)
			}
		}
	}
	for length, kept := range map[string]time.Duration{"10s": time.Hour, "10m": 100 * time.Minute, "1h30m": 15 * time.Hour, "24h": 10 * day, "168h": 70 * day} {
		per, _ := time.ParseDuration(length)
		key := periodKey(monday, per)
		if keep, bad := keepOf(key, nil); key != "2026-12-21T00:00:00Z/"+length || bad != nil || keep != int64(kept) {
			t.Errorf("%s: %s is kept for %v (%v)", length, key, time.Duration(keep), bad)
		}
	}
	if keep, bad := keepOf(periodKey(monday, longestPeriod), nil); bad != nil || keep != machine.MaxKeep {
		t.Errorf("the longest period is kept for %v (%v)", time.Duration(keep), bad)
	}
}

func TestRefusalsAtTheQuotaOfMarksAreCounted(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	full := &verb{read: func(*machine.View, readQuery) (proto.Message, *coorddv1.Error) {
		return nil, refused(machine.CodeQuota, "full")
	}}
	if _, e, _ := b.s.answers.body(&call{verb: full, view: machine.New().Live()}); e.GetCode() != "QUOTA" || b.seen.quota.Load() != 1 {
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
	fence := b.ask("lock.take.x", `{"ttl":"600s"}`).Str("fence")
	b.ask("lock.once.x", `{"key":"k","fence":`+fence+`}`).Coded(t, "BUSY")
}
