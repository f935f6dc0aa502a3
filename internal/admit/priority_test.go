package admit

import (
	"testing"

	"github.com/coordd/coordd/internal/protocol/verb"
)

func TestPriorityOf(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		traits Traits
		want   Priority
	}{
		"an acquire":                 {Traits{Verb: verb.LockAcquire}, Normal},
		"an acquire marked urgent":   {Traits{Verb: verb.LockAcquire, Urgent: true}, Normal},
		"a take marked urgent":       {Traits{Verb: verb.LockTake, Urgent: true}, Normal},
		"a take that finds a hold":   {Traits{Verb: verb.LockTake, FindsHold: true}, Release},
		"a release":                  {Traits{Verb: verb.LockRelease}, Release},
		"a worker's renewal":         {Traits{Verb: verb.WorkerExtend}, Renewal},
		"a proclaim":                 {Traits{Verb: verb.ElectionProclaim}, Normal},
		"a proclaim in a renewal":    {Traits{Verb: verb.ElectionProclaim, Urgent: true}, Renewal},
		"a route without a verb":     {Traits{}, Normal},
		"a route for holders":        {Traits{Urgent: true}, Renewal},
		"a keepalive":                {Traits{Verb: verb.SessionKeepalive}, Keepalive},
		"a batch of acquires":        {Traits{Verb: verb.Batch, Body: []byte("lock.acquire")}, Normal},
		"a batch with a release":     {Traits{Verb: verb.Batch, Body: []byte("lock.acquire lock.release")}, Release},
		"a batch with a keepalive":   {Traits{Verb: verb.Batch, Body: []byte("lock.release session.keepalive")}, Keepalive},
		"a verb's name in a request": {Traits{Verb: verb.LockAcquire, Body: []byte("session.keepalive")}, Normal},
	} {
		if got := PriorityOf(c.traits); got != c.want {
			t.Errorf("PriorityOf returned %d for %s, want %d", got, name, c.want)
		}
	}
	for _, v := range verb.All() {
		if got := PriorityOf(Traits{Verb: v}); (got != Normal) != v.Upkeep {
			t.Errorf("PriorityOf returned %d for %s, want a priority only for renewals and releases", got, v)
		}
	}
}
