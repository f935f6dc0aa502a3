package client

import (
	"context"
	"fmt"
	"slices"
	"sync"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// RWLocker is a distributed lock with the methods of sync.RWMutex. It is safe for concurrent use.
//
// Lock and RLock block through outages, session expiries and rejected reconnects. The locking
// methods panic on a permanent failure: an invalid name, denied permission, a closed client, or the
// end of the [Session] that created the RWLocker.
//
// An RWLocker exposes no fencing token and does not report a lost lock. Use [Client.Lock] and
// [Client.RLock] if you need either.
type RWLocker struct {
	write locker
	read  locker

	mu      sync.Mutex
	readers []*Lock
}

// RWLocker returns the named lock as an [RWLocker]. It sends no request.
func (p *primitives) RWLocker(name string) *RWLocker {
	return &RWLocker{
		write: locker{provider: p.provider, name: name, mode: coorddv1.Mode_EXCLUSIVE},
		read:  locker{provider: p.provider, name: name, mode: coorddv1.Mode_SHARED},
	}
}

// Lock acquires the lock for writing.
func (k *RWLocker) Lock() { k.write.Lock() }

// TryLock tries to acquire the lock for writing without waiting, and reports whether it succeeded.
// It returns false during an outage.
func (k *RWLocker) TryLock() bool { return k.write.tryLock() }

// Unlock releases the write lock. It panics if k is not locked for writing, but not if the lock was
// lost in the meantime.
func (k *RWLocker) Unlock() { k.write.Unlock() }

// RLock acquires the lock for reading. It queues behind waiting writers.
func (k *RWLocker) RLock() { k.addReader(k.read.acquire()) }

// TryRLock tries to acquire the lock for reading without waiting, and reports whether it succeeded.
// It returns false during an outage.
func (k *RWLocker) TryRLock() bool {
	l := k.read.tryAcquire()
	if l == nil {
		return false
	}
	k.addReader(l)
	return true
}

func (k *RWLocker) addReader(l *Lock) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.readers = append(k.readers, l)
}

// RUnlock releases one read lock. It panics if k is not locked for reading.
func (k *RWLocker) RUnlock() {
	k.mu.Lock()
	if len(k.readers) == 0 {
		k.mu.Unlock()
		panic(fmt.Sprintf("coordd: read unlock of unlocked lock %q", k.read.name))
	}
	// RUnlock cannot tell which read lock belongs to the caller. Release a lost lock first, so that
	// the remaining readers keep valid locks.
	i := max(0, slices.IndexFunc(k.readers, func(l *Lock) bool { return l.Valid() != nil }))
	l := k.readers[i]
	k.readers = slices.Delete(k.readers, i, i+1)
	k.mu.Unlock()
	_ = l.Unlock(context.Background()) // on failure, the release continues in the background
}

// RLocker returns a sync.Locker whose Lock and Unlock methods call RLock and RUnlock.
func (k *RWLocker) RLocker() sync.Locker { return (*readLocker)(k) }

type readLocker RWLocker

func (k *readLocker) Lock()   { (*RWLocker)(k).RLock() }
func (k *readLocker) Unlock() { (*RWLocker)(k).RUnlock() }
