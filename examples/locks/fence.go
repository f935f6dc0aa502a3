package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
	"github.com/coordd/coordd/pkg/client/fence"
)

// account is a resource that a lock protects.
type account struct {
	gate    fence.Gate
	balance int
}

func (a *account) set(l *client.Lock, balance int) error {
	return a.gate.Do(l, func() error {
		a.balance = balance
		return nil
	})
}

// paused suspends a lock holder in the middle of its work, for longer than its lease.
func paused(ctx context.Context, out io.Writer) error {
	s, err := coorddtest.Start()
	if err != nil {
		return err
	}
	defer s.Close()
	a, b := s.Client(), s.Client()
	acc := &account{balance: 100}

	first, err := a.Lock(ctx, "account/7")
	if err != nil {
		return err
	}
	if err := acc.set(first, 90); err != nil {
		return err
	}
	fmt.Fprintf(out, "%2.0f s  a holds the lock with fencing token %d; balance %d\n",
		s.Now().Seconds(), first.Fence(), acc.balance)

	resume := s.Pause(a) // simulates a GC pause, a VM migration or a laptop suspend
	fmt.Fprintf(out, "%2.0f s  a is paused\n", s.Now().Seconds())
	s.Advance(20 * time.Second)

	second, err := b.Lock(ctx, "account/7")
	if err != nil {
		return err
	}
	if err := acc.set(second, 50); err != nil {
		return err
	}
	fmt.Fprintf(out, "%2.0f s  a's lease has expired; b holds the lock with fencing token %d; balance %d\n",
		s.Now().Seconds(), second.Fence(), acc.balance)

	fmt.Fprintf(out, "%2.0f s  a, which checked its lock just before the pause, writes: %v\n",
		s.Now().Seconds(), acc.set(first, 80))
	resume()
	fmt.Fprintf(out, "%2.0f s  a checks its lock: %v\n", s.Now().Seconds(), first.Valid())
	fmt.Fprintf(out, "%2.0f s  balance %d\n", s.Now().Seconds(), acc.balance)
	return nil
}

// lost disconnects a holder from the cluster.
func lost(ctx context.Context, out io.Writer) error {
	s, err := coorddtest.Start()
	if err != nil {
		return err
	}
	defer s.Close()
	l, err := s.Client().Lock(ctx, "account/7")
	if err != nil {
		return err
	}
	s.Outage(7 * time.Second) // under half of the TTL, which a holder survives whenever it begins
	fmt.Fprintln(out, "after a 7 s outage:", l.Valid())
	s.Outage(16 * time.Second)
	<-l.Context().Done()
	fmt.Fprintln(out, "after a 16 s outage:", context.Cause(l.Context()))
	return nil
}
