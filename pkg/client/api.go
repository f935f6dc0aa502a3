package client

import (
	"context"
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/idgen"
)

// Locks is the interface for acquiring locks. *[Client] and *[Session] implement it. Accept it in
// your own code to substitute a fake in tests, which returns a [FakeLock] or a [FakeLockSet].
type Locks interface {
	Lock(ctx context.Context, name string, opts ...LockOption) (*Lock, error)
	TryLock(ctx context.Context, name string, opts ...LockOption) (*Lock, error)
	RLock(ctx context.Context, name string, opts ...LockOption) (*Lock, error)
	TryRLock(ctx context.Context, name string, opts ...LockOption) (*Lock, error)
	LockAll(ctx context.Context, names ...string) (*LockSet, error)
	Do(ctx context.Context, name string, f func(context.Context, *Lock) error, opts ...LockOption) error
}

// Coordination is the interface for semaphores, elections, barriers, latches and the sync-style
// lockers. *[Client] and *[Session] implement it.
type Coordination interface {
	Semaphore(name string, limit int) *Semaphore
	Election(name string) *Election
	Barrier(name string, n int) *Barrier
	Latch(name string) *Latch
	Locker(name string) sync.Locker
	RWLocker(name string) *RWLocker
}

// Numbers is the interface for generating unique IDs. *[Client] and *[Session] implement it.
type Numbers interface {
	Sequence(ctx context.Context, name string, opts ...SequenceOption) (*Sequence, error)
	NewUUID(ctx context.Context) (idgen.UUID, error)
	NewUUIDv7(ctx context.Context) (idgen.UUID, error)
	NewSealedUUIDv7(ctx context.Context, sealer *idgen.Sealer) (idgen.UUID, error)
	Snowflake(ctx context.Context, pool string, opts ...SnowflakeOption) (*Snowflake, error)
	Timestamps() *Timestamps
	DenseSequence(ctx context.Context, name string, opts ...SequenceOption) (*DenseSequence, error)
}

// API is the set of methods common to *[Client] and *[Session]. Code that accepts an API works with
// either.
type API interface {
	Locks
	Coordination
	Numbers
}

// Hold is the interface of a held lock. *[Lock] and *[Leadership] implement it. Accept it in your
// own code to substitute a fake in tests.
type Hold interface {
	Name() string
	Fence() uint64
	Context() context.Context
	Valid() error
	Remaining() time.Duration
	Verify(ctx context.Context) error
	Unlock(ctx context.Context) error
}

var (
	_ API  = (*Client)(nil)
	_ API  = (*Session)(nil)
	_ Hold = (*Lock)(nil)
	_ Hold = (*Leadership)(nil)
)
