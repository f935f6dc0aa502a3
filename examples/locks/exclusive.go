package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/coordd/coordd/pkg/client"
)

// exclusive demonstrates a lock with a single holder.
func exclusive(ctx context.Context, c *client.Client, out io.Writer) error {
	other, err := c.NewSession(ctx, client.WithOwner("other client"))
	if err != nil {
		return err
	}
	defer other.Close(ctx)

	l, err := other.Lock(ctx, "examples/invoices") // blocks; ctx limits only the wait
	if err != nil {
		return err
	}
	_, err = c.TryLock(ctx, "examples/invoices") // does not block
	if locked, ok := errors.AsType[*client.LockedError](err); ok {
		fmt.Fprintln(out, "lock is held by", locked.Holder)
	}
	if err := l.Unlock(ctx); err != nil {
		return err
	}
	return c.Do(ctx, "examples/invoices", func(ctx context.Context, l *client.Lock) error {
		fmt.Fprintln(out, "acquired until this function returns; ctx is canceled if the lock is lost:", ctx.Err())
		return nil
	})
}

// reentrant demonstrates reacquiring a lock from code that is unaware that its caller holds the
// lock.
func reentrant(ctx context.Context, c *client.Client, out io.Writer) error {
	outer, err := c.Lock(ctx, "examples/ledger", client.Reentrant())
	if err != nil {
		return err
	}
	defer outer.Unlock(ctx)
	// Ownership is carried by the lock's context, not by the goroutine or the session.
	inner, err := c.Lock(outer.Context(), "examples/ledger", client.Reentrant())
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "acquired twice, same fencing token:", inner.Fence() == outer.Fence())
	if err := inner.Unlock(ctx); err != nil {
		return err
	}
	fmt.Fprintln(out, "released once, still held:", outer.Valid() == nil)
	return nil
}

// all acquires several locks atomically.
func all(ctx context.Context, c *client.Client, out io.Writer) error {
	// The order of the names does not matter; the call cannot deadlock.
	set, err := c.LockAll(ctx, "examples/account/1", "examples/account/2")
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "both locks held, with different fencing tokens:",
		set.Fence("examples/account/1") != set.Fence("examples/account/2"))
	return set.Unlock(ctx)
}

// deadlock makes two holders wait for each other.
func deadlock(ctx context.Context, c *client.Client, out io.Writer) error {
	a, err := c.Lock(ctx, "examples/a")
	if err != nil {
		return err
	}
	b, err := c.Lock(ctx, "examples/b")
	if err != nil {
		return err
	}
	first := make(chan error, 1)
	go func() { // holds a, wants b
		l, err := c.Lock(a.Context(), "examples/b")
		if err == nil {
			err = l.Unlock(ctx)
		}
		first <- err
	}()
	if err := queued(ctx, c, "examples/b", 1); err != nil {
		return err
	}
	_, err = c.Lock(b.Context(), "examples/a") // holds b, wants a
	var cycle *client.DeadlockError
	fmt.Fprintln(out, "second request fails immediately with a deadlock error:", errors.As(err, &cycle))
	if err := b.Unlock(ctx); err != nil { // break the cycle
		return err
	}
	fmt.Fprintln(out, "first request proceeds:", <-first)
	return a.Unlock(ctx)
}
