package kubelock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/fence"
)

// The events that client-go records. They are the only notification that a Run has started or
// stopped leading.
const (
	eventStarted = "became leader"
	eventStopped = "stopped leading"
)

var errShared = fmt.Errorf("two electors use one kubelock.Lock; create one for each: %w", client.ErrLockLost)

// Lock is one candidate in a coordd election. It implements [resourcelock.Interface]; applications
// call only [Lock.Context] and [Lock.OnLoss].
//
// A Lock serves one Run at a time. A Run that loses the lock never acquires it again; the next Run
// may use the same Lock, and gets a new fencing token.
type Lock struct {
	client   *client.Client
	name     string
	identity string
	reads    atomic.Uint64
	onLoss   atomic.Pointer[func(error)]

	mu   sync.Mutex
	term *term // set from Create until the Run stops leading, even after a loss
	runs int   // electors between eventStarted and eventStopped
}

var _ resourcelock.Interface = (*Lock)(nil)

// New returns a candidate for the named election. It sends no request.
//
// identity is published as the leader's value. Like name, it must be 1 to 512 bytes of UTF-8
// without control characters. Candidates with equal identities still exclude each other.
func New(c *client.Client, name, identity string) (*Lock, error) {
	if c == nil {
		return nil, fmt.Errorf("kubelock: %w: client is nil", client.ErrBadRequest)
	}
	if err := subjects.CheckName(name); err != nil {
		return nil, fmt.Errorf("kubelock: %w: election name %v", client.ErrBadRequest, err)
	}
	if err := subjects.CheckName(identity); err != nil {
		return nil, fmt.Errorf("kubelock: %w: identity %v", client.ErrBadRequest, err)
	}
	return &Lock{client: c, name: name, identity: identity}, nil
}

// Context returns a child of parent that is canceled when the current term ends, before another
// candidate can be elected. Its Err method checks the clock, so the first call after a pause
// reports the loss. Call cancel when the work is done.
//
// [fence.FromContext] returns the term's fencing token from the context, and [fence.Transport]
// sends it. The token never changes, so work from an earlier term cannot use a later term's token.
//
// context.Cause matches [client.ErrReleased] if the Run ended, and [client.ErrSessionExpired],
// [client.ErrForced] or [client.ErrLockLost] after a loss. If no Run is leading, the context is
// already canceled with [client.ErrNotHeld], and has the invalid token 0.
func (l *Lock) Context(parent context.Context) (ctx context.Context, cancel context.CancelFunc) {
	// A late OnStartedLeading from an earlier Run has a canceled parent, and must not get this term.
	if t := l.current(); t != nil && parent.Err() == nil {
		return t.bind(parent)
	}
	ctx, end := context.WithCancelCause(fence.NewContext(parent, fence.Exclusive(0)))
	end(l.wrap(client.ErrNotHeld))
	return ctx, func() {}
}

// OnLoss sets a function to call when a term ends although its Run was not canceled: the lock was
// lost, RenewDeadline passed, or the coordd client was closed. f runs in its own goroutine, once
// for each such term. Call OnLoss before the Run starts. A later call replaces f; nil removes f.
//
// Under controller-runtime, f should exit the process. A graceful shutdown is too slow, because the
// manager stops the leader's runnables only after the other runnables have returned.
func (l *Lock) OnLoss(f func(cause error)) { l.onLoss.Store(&f) }

func (l *Lock) reportLoss(cause error) {
	if f := l.onLoss.Load(); f != nil && *f != nil {
		(*f)(l.wrap(cause))
	}
}

// Get returns a record with the leader's identity, or a NotFound error if there is no leader.
// Another candidate with this Lock's identity is reported as "IDENTITY (session ID)".
func (l *Lock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	holder, err := l.holder(ctx)
	if err != nil {
		return nil, nil, err
	}
	// client-go considers a lease expired if the raw record has not changed for the lease's
	// duration. Only coordd may decide that, so every call returns different bytes.
	raw := strconv.AppendUint(nil, l.reads.Add(1), 10)
	return &resourcelock.LeaderElectionRecord{HolderIdentity: holder, LeaseDurationSeconds: 1}, raw, nil
}

func (l *Lock) holder(ctx context.Context) (string, error) {
	// No request is sent for the Lock's own term, so that a release also starts during an outage.
	if t := l.current(); t != nil {
		cause := t.Valid()
		if cause == nil {
			return l.identity, nil
		}
		// This read precedes the release, and client-go reports the loss only afterwards.
		if t.renewalOverdue() {
			return "", l.wrap(cause)
		}
		t.beginRenewal(ctx)
	}
	leader, err := l.client.Election(l.name).Leader(ctx)
	if err != nil {
		return "", err
	}
	if leader.Fence == 0 {
		return "", apierrors.NewNotFound(schema.GroupResource{Group: "coordd", Resource: "elections"}, l.name)
	}
	// client-go treats an empty identity as a free lock, and its own identity as leadership.
	holder := cmp.Or(string(leader.Value), leader.Owner, "unknown")
	if holder == l.identity {
		holder += " (session " + leader.Session + ")"
	}
	return holder, nil
}

// Create acquires the lock if it is free, without waiting. It fails if the current Run has already
// held the lock: client-go would treat the new term as a renewal, although another candidate may
// have led in between.
func (l *Lock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	if err := l.checkHolder(record); err != nil {
		return err
	}
	if t := l.current(); t != nil {
		return l.wrap(fmt.Errorf("cannot acquire twice in one Run: %w", cmp.Or(t.Valid(), errors.New("already held"))))
	}
	t, err := l.acquire(ctx, record.LeaseDurationSeconds)
	if err != nil {
		return err
	}
	l.mu.Lock()
	shared := l.term != nil
	if !shared {
		l.term = t
	}
	l.mu.Unlock()
	if shared {
		return l.wrap(errors.Join(errShared, t.release(ctx, errShared)))
	}
	return nil
}

// Update confirms with coordd that the lock is still held, and never acquires it. A record without
// a holder releases the lock, if this Lock holds it.
func (l *Lock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	t := l.current()
	if record.HolderIdentity == "" {
		if t == nil {
			return nil
		}
		return l.wrap(t.resign(ctx))
	}
	if err := l.checkHolder(record); err != nil {
		return err
	}
	if t == nil {
		return l.wrap(client.ErrNotHeld)
	}
	return l.wrap(t.renew(ctx))
}

// RecordEvent ends the term when client-go stops leading. A type that wraps a Lock must forward
// this call.
func (l *Lock) RecordEvent(event string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.term == nil {
		return
	}
	switch event {
	case eventStarted:
		// Get and Update cannot distinguish two electors, so both would lead.
		l.runs++
		if l.runs > 1 {
			l.term.end(errShared)
		}
	case eventStopped:
		// The work may still be stopping, so the term's timer releases the lock later.
		l.term.stop()
		l.runs = max(l.runs-1, 0)
		if l.runs == 0 {
			l.term = nil
		}
	}
}

// Identity returns the candidate's identity.
func (l *Lock) Identity() string { return l.identity }

// Describe returns "coordd/" and the election's name, for client-go's log.
func (l *Lock) Describe() string { return "coordd/" + l.name }

func (l *Lock) current() *term {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term
}

func (l *Lock) checkHolder(record resourcelock.LeaderElectionRecord) error {
	if record.HolderIdentity != l.identity {
		return l.wrap(fmt.Errorf("%w: invalid holder %q: must be %q",
			client.ErrBadRequest, record.HolderIdentity, l.identity))
	}
	return nil
}

func (l *Lock) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("election %q: %w", l.name, err)
}
