package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/retry"
)

// Locker returns the named lock as a sync.Locker, which goroutines may share like a sync.Mutex.
//
// Its Lock method blocks through outages, session expiries, quotas and rejected reconnects. Lock
// panics on a permanent failure: an invalid name, denied permission, a closed client, or the end of
// the [Session] that created the Locker. Unlock panics if the Locker is not locked, but not if the
// lock was lost in the meantime. Without [WithLogger], a blocked Locker logs a quota or rejected
// credentials once to the default logger of log/slog.
//
// A Locker exposes no fencing token and does not report a lost lock. Use [Client.Lock] if you need
// either.
func (p *primitives) Locker(name string) sync.Locker {
	return &locker{provider: p.provider, name: name, mode: coorddv1.Mode_EXCLUSIVE}
}

type locker struct {
	provider sessionProvider
	name     string
	mode     coorddv1.Mode

	local sync.Mutex // lets only one local goroutine queue at a time
	held  atomic.Pointer[Lock]
	loop  loop
}

func (k *locker) Lock() {
	k.local.Lock()
	acquired := false
	defer func() {
		if !acquired { // acquire panicked
			k.local.Unlock()
		}
	}()
	k.held.Store(k.acquire())
	acquired = true
}

// acquire retries until it holds the lock.
func (k *locker) acquire() *Lock {
	c, _ := k.provider.clientConfig()
	opts := []LockOption{k.loop.option}
	for {
		began := c.clock.Now().Mono
		l, err := acquireLock(context.Background(), k.provider, k.name, k.mode, false, opts)
		if err == nil {
			k.loop.recordSuccess()
			return l
		}
		w := k.handleFailure(err, false)
		w.pace(context.Background(), began, err)
	}
}

func (k *locker) tryLock() bool {
	if !k.local.TryLock() {
		return false
	}
	var l *Lock
	defer func() {
		if l == nil {
			k.local.Unlock()
		}
	}()
	l = k.tryAcquire()
	if l != nil {
		k.held.Store(l)
	}
	return l != nil
}

// tryAcquire acquires the lock without waiting, or returns nil.
func (k *locker) tryAcquire() *Lock {
	l, err := acquireLock(context.Background(), k.provider, k.name, k.mode, true, nil)
	if _, locked := errors.AsType[*LockedError](err); err == nil || locked {
		k.loop.recordSuccess()
	} else {
		k.handleFailure(err, true)
	}
	return l
}

// handleFailure logs an error that the methods of a Locker cannot return, or panics if no retry can
// succeed. It returns a waiter for the pause.
func (k *locker) handleFailure(err error, tryLock bool) waiter {
	if k.isPermanent(err) {
		panic(fmt.Sprintf("coordd: failed to acquire lock %q: %v", k.name, err))
	}
	c, _ := k.provider.clientConfig()
	w := k.loop.newWaiter(c)
	w.tryLock = tryLock
	w.report(context.Background(), err)
	return w
}

func (k *locker) isPermanent(err error) bool {
	// Session expiry is permanent only for an explicit session, because a client replaces its
	// default session.
	if s, explicit := k.provider.(*Session); explicit && s.Err() != nil {
		return true
	}
	// A panic ends the program, and these two errors do not depend on the Locker's arguments.
	if code := codeOf(err); code == coorddv1.CodeInternal || code == coorddv1.CodeDeadlock {
		return false
	}
	class := retry.ClassOf(err)
	return class == retry.Final || class == retry.OtherCluster || errors.Is(err, ErrClosed)
}

func (k *locker) Unlock() {
	l := k.held.Swap(nil)
	if l == nil {
		panic(fmt.Sprintf("coordd: unlock of unlocked lock %q", k.name))
	}
	_ = l.Unlock(context.Background()) // on failure, the release continues in the background
	k.local.Unlock()
}
