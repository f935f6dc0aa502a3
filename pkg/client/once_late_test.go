package client

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The start waits in the queue behind other work, while the mark of its key expires.
func TestJobStartThatOutwaitsMarkRepeatsNothing(t *testing.T) {
	for name, tc := range map[string]struct {
		succeed, forget bool
		wantRan         bool
		wantCode        string
	}{
		"completed":          {succeed: true},
		"failed":             {wantRan: true},
		"history is deleted": {succeed: true, forget: true, wantCode: coorddv1.CodeRequestStale},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				c := r.connect(t)
				keep := KeepMark(time.Second)
				first, err := c.BeginJob(t.Context(), "job", "k", keep)
				check(t, err)
				other := make(chan *Lock, 1)
				go func() {
					l, _ := c.Lock(t.Context(), "job") // a nil lock fails the test
					other <- l
				}()
				testenv.Eventually(t, "other work in the queue", func() bool { return queueLength(t, c, "job") == 1 })
				var result OnceResult
				late := make(chan error, 1)
				go func() {
					var err error
					result, err = c.Once(t.Context(), "job", "k", jobSucceeds, keep)
					late <- err
				}()
				testenv.Eventually(t, "the start in the queue", func() bool { return queueLength(t, c, "job") == 2 })
				if tc.succeed {
					check(t, first.Done(t.Context()))
				} else {
					check(t, first.Fail(t.Context(), nil))
				}
				if tc.forget {
					_, err := c.ForgetJob(t.Context(), "job")
					check(t, err)
				}
				time.Sleep(5 * time.Second) // virtual time
				check(t, (<-other).Unlock(t.Context()))
				if err := <-late; codeOf(err) != tc.wantCode || result.Ran != tc.wantRan {
					t.Errorf("Once returned %+v, %v, want Ran %t and code %q", result, err, tc.wantRan, tc.wantCode)
				}
			})
		})
	}
}

func TestJobStartOmitsElapsedForOldLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		r.Script(func(m Message) Fate {
			var req coorddv1.LockOnceRequest
			if m.Verb == "lock.once" && proto.Unmarshal(m.Body, &req) == nil && req.Elapsed != nil {
				return Fate{Refuse: coorddv1.CodeBadRequest}
			}
			return Fate{}
		})
		job, err := c.BeginJob(t.Context(), "job", "k", KeepMark(time.Minute))
		check(t, err)
		check(t, job.Done(t.Context()))
		_, err = c.BeginJob(t.Context(), "job", "k", KeepMark(time.Minute))
		if _, done := errors.AsType[*DoneError](err); !done {
			t.Errorf("the second BeginJob returned %v, want a DoneError", err)
		}
	})
}
