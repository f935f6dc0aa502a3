package client

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Barrier is a reusable distributed barrier that blocks a fixed number of parties until all of them
// have arrived.
type Barrier struct {
	provider sessionProvider
	name     string
	n        int
}

// Barrier returns a handle to the named barrier for n parties. It sends no request.
func (p *primitives) Barrier(name string, n int) *Barrier { return &Barrier{p.provider, name, n} }

// Wait blocks until n calls, from any processes, are waiting at the barrier. All of them then
// return nil and the barrier resets. A call stops counting if its context is canceled or its
// session ends. All parties must use the same n; otherwise Wait fails with code LIMIT_MISMATCH.
//
// Like [Client.Lock], Wait keeps retrying through outages, but it re-enters the barrier only after
// the cluster confirms that the first arrival did not count. If the cluster can no longer determine
// that, the error matches [ErrOutcomeUnknown].
func (b *Barrier) Wait(ctx context.Context) error {
	if b.n < 1 {
		return localError(coorddv1.CodeBadRequest,
			"barrier %q: invalid number of parties %d: must be at least 1", b.name, b.n)
	}
	return awaitPassage(ctx, b.provider, &acquireSpec{
		noun:    "barrier",
		verb:    verb.BarrierWait,
		Request: session.Request{Name: b.name},
		arrival: true,
		request: func([]uint64) proto.Message {
			return &coorddv1.BarrierWaitRequest{Parties: uint64(b.n)}
		},
	})
}

// awaitPassage blocks until a barrier or latch releases the caller.
func awaitPassage(ctx context.Context, provider sessionProvider, spec *acquireSpec) error {
	if err := checkName(spec.noun, spec.Name); err != nil {
		return err
	}
	spec.NoHold = true
	_, err := obtainTicket(ctx, provider, spec)
	return err
}

// Latch is a distributed countdown latch. It opens when its count reaches 0, and then stays open.
type Latch struct {
	provider sessionProvider
	name     string
}

// Latch returns a handle to the named latch. It sends no request.
func (p *primitives) Latch(name string) *Latch { return &Latch{p.provider, name} }

// Set creates the latch or sets its count. A count of 0 releases all waiters and deletes the latch.
func (l *Latch) Set(ctx context.Context, n int) error {
	if n < 0 {
		return localError(coorddv1.CodeBadRequest, "invalid count %d for latch %q: must not be negative", n, l.name)
	}
	return l.change(ctx, verb.LatchSet, &coorddv1.LatchSetRequest{Count: uint64(n)})
}

// CountDown decrements the count by n, stopping at 0. At 0, the latch releases all current and
// future waiters.
func (l *Latch) CountDown(ctx context.Context, n int) error {
	if n < 1 {
		return localError(coorddv1.CodeBadRequest, "latch %q: invalid decrement %d: must be at least 1", l.name, n)
	}
	return l.change(ctx, verb.LatchCountDown, &coorddv1.LatchCountDownRequest{N: uint64(n)})
}

// Wait blocks until the latch is open. If the latch does not exist, Wait also waits for it to be
// set. Like [Client.Lock], Wait keeps retrying through outages.
func (l *Latch) Wait(ctx context.Context) error {
	return awaitPassage(ctx, l.provider, &acquireSpec{
		noun:    "latch",
		verb:    verb.LatchWait,
		Request: session.Request{Name: l.name},
		request: func([]uint64) proto.Message {
			return &coorddv1.LatchWaitRequest{}
		},
	})
}

func (l *Latch) change(ctx context.Context, v *verb.Spec, req proto.Message) error {
	spec := &acquireSpec{noun: "latch", Request: session.Request{Name: l.name}}
	if err := checkName(spec.noun, spec.Name); err != nil {
		return err
	}
	if err := l.provider.command(ctx, l.name, v, req, new(coorddv1.LatchReply)); err != nil {
		return fmt.Errorf("%v: %w", spec, err)
	}
	return nil
}
