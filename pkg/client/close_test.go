package client

import (
	"context"
	"testing"
)

func TestCloseWaitsForConcurrentClose(t *testing.T) {
	closers := map[string]func(*Session) error{
		"Client":  func(s *Session) error { return s.c.Close() },
		"Session": func(s *Session) error { return s.Close(context.Background()) },
	}
	for firstName, first := range closers {
		for secondName, second := range closers {
			rigTest(t, firstName+" then "+secondName, func(t *testing.T, r *Rig) {
				l, err := r.connect(t).Lock(t.Context(), "a")
				check(t, err)
				end := r.outage()
				results := []<-chan error{
					inBackground(func() error { return first(l.s) }),
					inBackground(func() error { return second(l.s) }),
					inBackground(func() error { return l.Unlock(t.Context()) }),
				}
				for _, result := range results {
					stillWaiting(t, result)
				}
				end()
				for _, result := range results {
					check(t, <-result)
				}
				_, err = r.connect(t).TryLock(t.Context(), "a")
				wantMatch(t, "TryLock after Close", err, nil)
			})
		}
	}
}
