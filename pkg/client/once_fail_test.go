package client

import (
	"context"
	"runtime"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Each job is the first of its cluster, which starts recording only with the acquire.
func TestJobRecordsEveryFailureWithItsReason(t *testing.T) {
	outlast := func(ctx context.Context, _ *Lock) error {
		<-ctx.Done()
		return ctx.Err()
	}
	for name, test := range map[string]struct {
		verb   string // of the request that receives fate
		nth    int
		fate   Fate
		cancel bool // the caller cancels when that request is sent
		work   func(context.Context, *Lock) error
		want   string
	}{
		"quota": {verb: "lock.once", nth: 2, fate: Fate{Refuse: coorddv1.CodeQuota},
			want: "FAILED:start rejected: QUOTA"},
		"stale start": {verb: "lock.once", nth: 2, fate: Fate{Refuse: coorddv1.CodeRequestStale},
			want: "FAILED:start rejected: REQUEST_STALE"},
		"canceled start": {verb: "lock.once", nth: 2, fate: Fate{NoResponders: true}, cancel: true,
			want: "FAILED:" + verb.JobStartCanceled},
		"expired mark": {verb: "lock.once", nth: 2, fate: Fate{Answer: &coorddv1.LockOnceReply{Mark: &coorddv1.Mark{}}},
			want: "FAILED:" + verb.JobAlreadyCompleted},
		"rejected mark": {verb: "lock.done", nth: 1, fate: Fate{Refuse: coorddv1.CodeDenied}, work: jobSucceeds,
			want: "FAILED:mark rejected: DENIED"},
		"max hold": {work: outlast, want: "FAILED:max_hold"},
		"Goexit":   {work: func(context.Context, *Lock) error { runtime.Goexit(); return nil }, want: "FAILED:panic"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				c := r.connect(t)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				seen := 0
				r.Script(func(m Message) Fate {
					if m.Verb != test.verb {
						return Fate{}
					}
					seen++
					if seen != test.nth {
						return Fate{}
					}
					if test.cancel {
						cancel()
					}
					return test.fate
				})
				returned := make(chan struct{})
				go func() {
					defer close(returned)
					_, _ = c.Once(ctx, "job", "k", test.work, MaxHold(time.Minute)) // the record has the result
				}()
				<-returned
				wantAttempts(t, c, "job", test.want)
			})
		})
	}
}
