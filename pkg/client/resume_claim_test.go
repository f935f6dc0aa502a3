package client

import (
	"context"
	"testing"
	"time"
)

// resumeAfter returns a session that inherits the holds from acquire.
func (r *Rig) resumeAfter(t *testing.T, acquire func(*Session) error) *Session {
	t.Helper()
	before, err := r.connect(t).NewSession(t.Context())
	check(t, err)
	check(t, acquire(before))
	s, err := r.connect(t).ResumeSession(t.Context(), before.Token())
	check(t, err)
	return s
}

func TestResumedSessionContinuesInheritedHold(t *testing.T) {
	type hold interface{ Unlock(context.Context) error }
	for name, acquire := range map[string]func(context.Context, *Session) (hold, error){
		"Lock":     func(ctx context.Context, s *Session) (hold, error) { return s.Lock(ctx, "a") },
		"RLock":    func(ctx context.Context, s *Session) (hold, error) { return s.RLock(ctx, "a") },
		"LockAll":  func(ctx context.Context, s *Session) (hold, error) { return s.LockAll(ctx, "a", "b") },
		"Acquire":  func(ctx context.Context, s *Session) (hold, error) { return s.Semaphore("a", 3).Acquire(ctx, 2) },
		"Campaign": func(ctx context.Context, s *Session) (hold, error) { return s.Election("a").Campaign(ctx, nil) },
		"BeginJob": func(ctx context.Context, s *Session) (hold, error) { return s.BeginJob(ctx, "a", "key") },
	} {
		rigTest(t, name, func(t *testing.T, r *Rig) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			s := r.resumeAfter(t, func(s *Session) error {
				_, err := acquire(ctx, s)
				return err
			})
			other := r.connect(t)
			standby := inBackground(func() (err error) {
				if name == "Acquire" {
					_, err = other.Semaphore("a", 3).Acquire(ctx, 2)
				} else {
					_, err = other.Lock(ctx, "a")
				}
				return err
			})
			h, err := acquire(ctx, s)
			check(t, err)
			second := inBackground(func() error {
				_, err := acquire(ctx, s)
				return err
			})
			time.Sleep(defaultTTL)
			stillWaiting(t, standby)
			stillWaiting(t, second)
			check(t, h.Unlock(ctx))
			check(t, <-standby)
			check(t, other.Close())
			check(t, <-second)
		})
	}
}

func TestResumedSessionHandlesDifferingCalls(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		s := r.resumeAfter(t, func(s *Session) error {
			outer, err := s.Lock(ctx, "nested")
			check(t, err)
			_, err = s.Lock(outer.Context(), "nested", Reentrant())
			check(t, err)
			_, err = s.Election("e").Campaign(ctx, []byte("old"))
			check(t, err)
			_, err = s.BeginJob(ctx, "job", "old")
			check(t, err)
			_, err = s.Lock(ctx, "a")
			return err
		})
		nothing := func(context.Context, *Lock) error { return nil }
		check(t, s.Do(ctx, "nested", nothing))
		wantMatch(t, "Do after the release of a nested hold", r.connect(t).Do(ctx, "nested", nothing), nil)

		_, err := s.Election("e").Campaign(ctx, []byte("new"))
		check(t, err)
		leader, err := s.Election("e").Leader(ctx)
		check(t, err)
		if string(leader.Value) != "new" {
			t.Errorf("Leader returned value %q, want new", leader.Value)
		}

		_, err = s.BeginJob(ctx, "job", "new")
		check(t, err)
		_, err = r.connect(t).BeginJob(ctx, "job", "new", Wait(0))
		wantMatch(t, "BeginJob for the running key", err, ErrRunning)

		_, err = s.RLock(ctx, "a")
		wantMatch(t, "RLock of an inherited exclusive lock", err, ErrBadRequest)
		_, err = s.LockAll(ctx, "a", "b")
		wantMatch(t, "LockAll of a partly inherited set", err, ErrBadRequest)
		s.Locks()
		_, err = s.Lock(ctx, "a", Wait(time.Second))
		wantMatch(t, "Lock after Locks", err, ErrWaitTimeout)
	})
}
