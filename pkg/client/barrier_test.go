package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestBarrierReleasesAllAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		a, b := r.connect(t), r.connect(t)
		for round := range 2 {
			passed := make(chan error, 3)
			for i, c := range []*Client{a, b, a} {
				if i == 2 {
					testenv.Eventually(t, "two waiters", func() bool { return a.waiting()+b.waiting() == 2 })
					select {
					case err := <-passed:
						t.Fatalf("one of three passed: %v", err)
					default:
					}
					if _, err := a.TryLock(t.Context(), "x"); err != nil && round == 0 {
						t.Fatal(err) // a barrier does not block a lock of the same name
					}
				}
				go func() { passed <- c.Barrier("start", 3).Wait(context.Background()) }()
			}
			for range 3 {
				if err := <-passed; err != nil {
					t.Error(err)
				}
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		gone := make(chan error, 1)
		go func() { gone <- a.Barrier("start", 2).Wait(ctx) }()
		testenv.Eventually(t, "the call to be queued", func() bool { return a.waiting() == 1 })
		if err := b.Barrier("start", 3).Wait(t.Context()); codeOf(err) != coorddv1.CodeLimitMismatch {
			t.Errorf("another number of parties: %v", err)
		}
		cancel()
		if err := <-gone; !errors.Is(err, context.Canceled) || isUnknown(err) {
			t.Errorf("got %v", err)
		}
		if err := a.Barrier("start", 0).Wait(t.Context()); !errors.Is(err, ErrBadRequest) {
			t.Errorf("no parties: %v", err)
		}
	})
}

// waiting returns the number of pending tickets in the client's default session.
func (c *Client) waiting() (n int) {
	c.mu.Lock()
	s := c.current
	c.mu.Unlock()
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range s.core.Tickets() {
		if k.State == session.Queued {
			n++
		}
	}
	return n
}

func TestLatchOpensAtZero(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		a, b := r.connect(t), r.connect(t)
		done := make(chan error, 2)
		for _, c := range []*Client{a, b} { // before the latch is set
			go func() { done <- c.Latch("ready").Wait(context.Background()) }()
		}
		testenv.Eventually(t, "both to be queued", func() bool { return a.waiting()+b.waiting() == 2 })
		l := a.Latch("ready")
		if err := l.Set(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		if err := b.Latch("ready").CountDown(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-done:
			t.Fatalf("the latch opened at count 1: %v", err)
		default:
		}
		if err := l.CountDown(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if err := l.Wait(t.Context()); err != nil {
			t.Errorf("waiting on an open latch: %v", err)
		}
		if err := errors.Join(l.Set(t.Context(), -1), l.CountDown(t.Context(), 0)); !errors.Is(err, ErrBadRequest) {
			t.Errorf("bad counts: %v", err)
		}
		if err := l.Set(t.Context(), 0); err != nil {
			t.Error(err)
		}
	})
}

// A barrier's release can arrive by event, renewal or response.
func TestBarrierPassageArrivesByAnyPath(t *testing.T) {
	for name, script := range map[string]func(Message) Fate{
		"events twice":  only("evt", Fate{Twice: true}, Fate{Twice: true}),
		"no events":     func(m Message) Fate { return Fate{DropRequest: m.Verb == "evt"} },
		"response lost": only("barrier.wait", Fate{DropReply: true}, Fate{DropReply: true}),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				a, b := r.connect(t), r.connect(t)
				r.Script(script)
				var wg sync.WaitGroup
				for i, c := range []*Client{a, b} {
					wg.Go(func() {
						if err := c.Barrier("x", 2).Wait(t.Context()); err != nil {
							t.Error(fmt.Errorf("%d: %w", i, err))
						}
					})
				}
				wg.Wait()
			})
		})
	}
}
