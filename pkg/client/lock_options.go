package client

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// LockOption configures a call that acquires a lock, such as [Client.Lock].
type LockOption func(*lockOptions)

type lockOptions struct {
	mode      coorddv1.Mode
	count     uint64 // semaphore permits requested
	limit     uint64 // semaphore limit
	wait      *time.Duration
	delay     time.Duration
	maxHold   time.Duration
	metadata  map[string]string
	reentrant bool
	keep      *durationpb.Duration // retention of a job's mark
	job       *jobOptions

	retryAlways bool  // see ignoreWaitTimeout
	unreported  bool  // the hook does not receive the acquire
	loop        *loop // nil outside a loop
}

// Wait limits how long the call waits for the lock, including time spent in outages. On timeout the
// call returns [ErrWaitTimeout], and the lock is guaranteed not to be held. If the timeout expires
// during an outage, the call returns [ErrNoLeader]. Wait(0) tries once without queuing.
//
// If the cluster does not respond, the call can take up to two seconds longer than d: one for the
// pending response, and the rest to cancel the request.
func Wait(d time.Duration) LockOption { return func(o *lockOptions) { o.wait = &d } }

// Delay sets a lock-delay: the lock stays unavailable for d after it is lost through session
// expiry, [MaxHold] or a forced release. This lets the holder's in-flight operations drain at
// resources that do not check fencing tokens. The delay does not apply after Unlock. The default is
// no delay.
func Delay(d time.Duration) LockOption { return func(o *lockOptions) { o.delay = d } }

// MaxHold limits the time that the lock is held to d, even if its session is still alive. The
// lock's context is canceled with cause [ErrLockLost] before the next waiter acquires the lock. By
// default a lock has no time limit.
func MaxHold(d time.Duration) LockOption { return func(o *lockOptions) { o.maxHold = d } }

// Meta attaches key-value pairs to the grant. Other clients see them in [HolderInfo].
func Meta(md map[string]string) LockOption { return func(o *lockOptions) { o.metadata = md } }

// Reentrant lets a holder acquire its own lock again instead of blocking on itself. The holder is
// identified by context, not by goroutine or session: the call's context must derive from the held
// lock's [Lock.Context], or from the context that [Client.Do] passes to its function.
//
// The nested [Lock] has the same fencing token as the outer one. Each Unlock releases one level,
// the last frees the lock, and losing the lock ends all levels. Upgrading a shared lock to an
// exclusive one is rejected because it would deadlock.
func Reentrant() LockOption { return func(o *lockOptions) { o.reentrant = true } }

// unreported hides the locks with which shard workers coordinate from the hook.
func unreported(o *lockOptions) { o.unreported = true }

// lockOptionsOf applies and validates the options of a call.
func lockOptionsOf(mode coorddv1.Mode, try bool, opts []LockOption) (o lockOptions, err error) {
	for _, f := range opts {
		f(&o)
	}
	o.mode = mode
	if try {
		o.wait = new(time.Duration)
	}
	for _, d := range []struct {
		name string
		d    *time.Duration
	}{{"wait", o.wait}, {"delay", &o.delay}, {"max hold", &o.maxHold}} {
		if d.d != nil && *d.d < 0 {
			return o, localError(coorddv1.CodeBadRequest, "invalid %s %v: must not be negative", d.name, *d.d)
		}
	}
	return o, nil
}

// duration converts d to protobuf, mapping 0 to nil.
func duration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}

// waiting returns the wait limit for a request, or nil if the wait is unlimited.
func (o *lockOptions) waiting() *durationpb.Duration {
	if o.wait == nil {
		return nil
	}
	return durationpb.New(*o.wait)
}

// tryOnce reports whether the call does not wait.
func (o *lockOptions) tryOnce() bool { return o.wait != nil && *o.wait == 0 }

// waitLimit returns the limit of a blocking call, or 0 if it has none.
func (o *lockOptions) waitLimit() time.Duration {
	if o == nil || o.wait == nil {
		return 0
	}
	return *o.wait
}

// newLockSpec builds the request description for acquiring a single lock.
func newLockSpec(noun, name string, o *lockOptions) (*acquireSpec, error) {
	return &acquireSpec{
		noun:    noun,
		verb:    verb.LockAcquire,
		Request: session.Request{Name: name, Reentrant: o.reentrant},
		mode:    Mode(o.mode.String()),
		options: o,
		request: func(holding []uint64) proto.Message {
			return &coorddv1.LockAcquireRequest{
				Mode:      o.mode,
				Count:     o.count,
				Limit:     o.limit,
				Wait:      o.waiting(),
				Delay:     duration(o.delay),
				MaxHold:   duration(o.maxHold),
				Metadata:  o.metadata,
				Reentrant: o.reentrant,
				Holding:   holding,
			}
		},
	}, checkName(noun, name)
}
