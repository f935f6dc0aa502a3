package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// longestLockerBackoff caps a Locker's backoff during an outage.
const longestLockerBackoff = time.Second

// Locker returns the named lock as a sync.Locker, which goroutines may share like a sync.Mutex.
//
// Its Lock method blocks through outages, session expiries and rejected reconnects. Lock
// panics on a permanent failure: an invalid name, denied permission, a closed client, or the end of
// the [Session] that created the Locker. Unlock panics if the Locker is not locked, but not if the
// lock was lost in the meantime. Without [WithLogger], a blocked Locker logs rejected credentials
// once to the default logger of log/slog.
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

	loginWarning sync.Once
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
	for backoff := firstBackoff; ; backoff = min(2*backoff, longestLockerBackoff) {
		l, err := acquireLock(context.Background(), k.provider, k.name, k.mode, false, nil)
		if err == nil {
			return l
		}
		k.handleFailure(err)
		clock.Sleep(c.clock, jitter(backoff), nil)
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
	if err != nil {
		var locked *LockedError
		if !errors.As(err, &locked) {
			k.handleFailure(err)
		}
		return nil
	}
	return l
}

// handleFailure reports an error that the methods of a Locker cannot return.
func (k *locker) handleFailure(err error) {
	k.panicIfPermanent(err)
	if !errors.Is(err, errLoginRejected) {
		return
	}
	// A revoked password blocks Lock indefinitely. The connection reports that only to a logger.
	k.loginWarning.Do(func() {
		_, cfg := k.provider.clientConfig()
		cfg.logFallback(context.Background(), slog.LevelWarn, "failed to acquire lock", "lock", k.name, "error", err)
	})
}

// panicIfPermanent panics if retrying cannot fix err.
func (k *locker) panicIfPermanent(err error) {
	// Session expiry is permanent only for an explicit session, because a client replaces its
	// default session.
	s, explicit := k.provider.(*Session)
	permanent := explicit && s.Err() != nil || errors.Is(err, ErrClosed)
	switch codeOf(err) {
	case coorddv1.CodeBadName, coorddv1.CodeBadRequest,
		coorddv1.CodeWrongCluster, coorddv1.CodeLimitMismatch:
		permanent = true
	case coorddv1.CodeDenied:
		permanent = permanent || !errors.Is(err, errLoginRejected)
	}
	if permanent {
		panic(fmt.Sprintf("coordd: failed to acquire lock %q: %v", k.name, err))
	}
}

func (k *locker) Unlock() {
	l := k.held.Swap(nil)
	if l == nil {
		panic(fmt.Sprintf("coordd: unlock of unlocked lock %q", k.name))
	}
	_ = l.Unlock(context.Background()) // on failure, the release continues in the background
	k.local.Unlock()
}
