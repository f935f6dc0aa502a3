package client

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// watchPrefix returns the items of a prefix watch that has started, as text.
func watchPrefix(t *testing.T, c *Client, prefix string) <-chan string {
	t.Helper()
	items, done := make(chan string, 10000), make(chan struct{})
	go func() {
		defer close(done)
		for tr, err := range c.WatchPrefix(t.Context(), prefix) {
			if err == nil {
				items <- fmt.Sprint(tr.Kind, " ", tr.Lock)
			} else if !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
	}()
	t.Cleanup(func() { <-done })
	wantItems(t, items, time.Second, "MISSED ")
	return items
}

func wantItems(t *testing.T, items <-chan string, within time.Duration, want ...string) {
	t.Helper()
	timeout := time.After(within)
	for _, w := range want {
		select {
		case got := <-items:
			if got != w {
				t.Fatalf("got %q, want %q", got, w)
			}
		case <-timeout:
			t.Fatalf("no %q within %v", w, within)
		}
	}
}

func cycle(t *testing.T, c *Client, names ...string) {
	t.Helper()
	for _, name := range names {
		l, err := c.Lock(t.Context(), name)
		check(t, err)
		check(t, l.Unlock(t.Context()))
	}
}

func TestWatchPrefixYieldsEachTransitionOnce(t *testing.T) {
	for name, tc := range map[string]struct {
		fate   Fate
		within time.Duration
	}{
		"delivered":  {Fate{}, 100 * time.Millisecond},
		"duplicated": {Fate{Twice: true}, 100 * time.Millisecond},
		"dropped":    {Fate{DropReply: true}, resyncInterval},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newWatchRig(t)
				r.Script(func(m Message) Fate { return map[string]Fate{"watch": tc.fate}[m.Verb] })
				c := r.connect(t)
				cycle(t, c, "a.b/before")
				items := watchPrefix(t, c, "a.b/")
				cycle(t, c, "a.b/1", "a.c/1", "a.b/2")
				wantItems(t, items, tc.within, "GRANTED a.b/1", "RELEASED a.b/1", "GRANTED a.b/2", "RELEASED a.b/2")
				time.Sleep(2 * resyncInterval) // virtual time
				if len(items) > 0 {
					t.Errorf("extra item %q", <-items)
				}
			})
		})
	}
}

func TestWatchPrefixPagesAfterOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		items := watchPrefix(t, c, "")
		s, err := c.NewSession(t.Context())
		check(t, err)
		r.Script(func(m Message) Fate { return Fate{NoResponders: m.Verb == "lock.changes"} })
		// One log entry releases all locks, so a page ends within that entry.
		var granted, released []string
		for i := range listPage * 3 / 4 {
			name := fmt.Sprintf("%04d", i)
			_, err := s.Lock(t.Context(), name)
			check(t, err)
			granted, released = append(granted, "GRANTED "+name), append(released, "RELEASED "+name)
		}
		check(t, s.Close(t.Context()))
		time.Sleep(2 * time.Minute) // virtual time, longer than the client timeout
		r.Script(nil)
		wantItems(t, items, resyncInterval, append(granted, released...)...)
	})
}

func TestWatchPrefixReportsGap(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		items := watchPrefix(t, r.connect(t), "a/")
		r.Script(func(m Message) Fate {
			return Fate{Answer: &coorddv1.LockChangesReply{Index: 1, Complete: false}}
		})
		wantItems(t, items, resyncInterval, "MISSED ")
	})
}
