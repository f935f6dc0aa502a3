package client

import (
	"context"
	"errors"
	"fmt"
	"sync"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// DenseSequence is a gapless sequence, for example for invoice numbers. Each number is reserved,
// used and then confirmed. Numbers that are not confirmed return to the sequence and are reissued
// first, in ascending order.
type DenseSequence struct {
	name string
	set  *sequenceSet
}

// DenseSequence returns the named gapless sequence, creating it if it does not exist. A gapless
// sequence cannot [Cycle], and its numbers are never cached. The call fails with code SEQ_CONFLICT
// if an existing sequence is not gapless, or if options are given and differ from those it was
// created with. Unconfirmed reservations are released when their session ends.
func (p *primitives) DenseSequence(ctx context.Context, name string, opts ...SequenceOption) (*DenseSequence, error) {
	if err := checkName("sequence", name); err != nil {
		return nil, err
	}
	info, err := p.sequences.describe(ctx, name, opts, func(r *coorddv1.SequenceCreateRequest) { r.Dense = true })
	if err == nil && !info.GetDense() {
		err = localError(coorddv1.CodeSeqConflict, "sequence exists and is not gapless")
	}
	if err != nil {
		return nil, fmt.Errorf("gapless sequence %q: %w", name, err)
	}
	return &DenseSequence{name: name, set: p.sequences}, nil
}

// Name returns the sequence's name.
func (q *DenseSequence) Name() string { return q.name }

// Reservation is an exclusive claim on a number of a [DenseSequence]. It lasts until the number is
// confirmed or released, or the session that reserved it ends.
type Reservation struct {
	q      *DenseSequence
	s      *Session
	number int64
	fence  uint64

	mu        sync.Mutex
	endCall   *call // confirm or release request; nil if none was sent, or after a transient rejection
	releasing bool  // endCall is a release
}

// Number returns the reserved number.
func (r *Reservation) Number() int64 { return r.number }

// Fence returns the reservation's fencing token. A later reservation of the same number has a
// greater token. Store the token with the number, and overwrite any record that has a lower token:
// that reservation was never confirmed.
func (r *Reservation) Fence() uint64 { return r.fence }

// Reserve reserves the lowest released number, or else the next new one. If ctx is done first, any
// number reserved in the meantime is released in the background. Error codes include SEQ_EXHAUSTED,
// SEQ_NOT_FOUND, RESTORED, and QUOTA for too many open reservations.
func (q *DenseSequence) Reserve(ctx context.Context) (*Reservation, error) {
	if ctx.Err() != nil {
		return nil, q.wrap("reserve", contextError(ctx))
	}
	var r *Reservation
	err := q.set.c.retryAfterExpiry(ctx, q.set.cfg.timeout, func(ctx context.Context) (repeatable bool, err error) {
		s, err := q.set.session(ctx)
		if err != nil {
			return false, err
		}
		r, err = q.reserve(ctx, s)
		return !errors.Is(err, ErrOutcomeUnknown), err
	})
	if err != nil {
		return nil, q.wrap("reserve", err)
	}
	return r, nil
}

func (q *DenseSequence) wrap(operation string, err error) error {
	return fmt.Errorf("failed to %s a number from sequence %q: %w", operation, q.name, err)
}

func (q *DenseSequence) reserve(ctx context.Context, s *Session) (*Reservation, error) {
	c, err := newCall(verb.IDReserve, q.name, &coorddv1.SequenceReserveRequest{})
	if err != nil {
		return nil, err
	}
	c.persistent = true // an abandoned reservation must be released
	reservation := func() (*Reservation, error) {
		var rep coorddv1.SequenceReserveReply
		if err := unmarshal(c.reply, &rep); err != nil {
			return nil, fmt.Errorf("failed to decode id.reserve response: %w", err)
		}
		return &Reservation{q: q, s: s, number: rep.GetNumber(), fence: rep.GetFence()}, nil
	}
	var mu sync.Mutex
	var responded, abandoned bool
	c.onDone = func() {
		mu.Lock()
		responded = true
		orphaned := abandoned && c.err == nil
		mu.Unlock()
		if !orphaned {
			return
		}
		if r, err := reservation(); err == nil {
			r.send(true)
		}
	}
	began := s.c.clock.Now()
	s.submitInline(ctx, c)
	if err := s.wait(ctx, c, began); err != nil {
		mu.Lock()
		defer mu.Unlock()
		abandoned = true
		if !responded || c.err != nil {
			return nil, err
		}
	}
	return reservation()
}

// Confirm marks the number as permanently used.
//
// If ctx is done or the client timeout expires first, the error matches [ErrOutcomeUnknown]. The
// client keeps retrying the same request, and calling Confirm again waits for its result.
//
// [ErrNotHeld] or [ErrSessionExpired] means that the number had already been released. If the error
// matches both ErrSessionExpired and ErrOutcomeUnknown, the number was either confirmed or
// released; it is reissued only in the latter case.
func (r *Reservation) Confirm(ctx context.Context) error { return r.end(ctx, "confirm", false) }

// GiveBack releases the number so that it is reissued, after any lower released numbers. It returns
// the same errors as [Reservation.Confirm].
func (r *Reservation) GiveBack(ctx context.Context) error { return r.end(ctx, "release", true) }

func (r *Reservation) end(ctx context.Context, operation string, release bool) error {
	began := r.s.c.clock.Now()
	c, err := r.send(release)
	if err == nil {
		if err = r.s.wait(ctx, c, began); err == nil {
			return nil
		}
		r.resetAfterRejection(c, err)
	}
	return fmt.Errorf("failed to %s number %d of sequence %q: %w", operation, r.number, r.q.name, err)
}

// send sends the confirm or release request, unless it has already been sent.
func (r *Reservation) send(release bool) (*call, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.endCall == nil:
	case r.releasing == release:
		return r.endCall, nil
	case release:
		return nil, localError(coorddv1.CodeBadRequest, "number is already confirmed or being confirmed")
	default:
		return nil, localError(coorddv1.CodeBadRequest, "number is already released or being released")
	}
	req := &coorddv1.SequenceConfirmRequest{Number: r.number, Fence: r.fence, GiveBack: release}
	c, err := newCall(verb.IDConfirm, r.q.name, req)
	if err != nil {
		return nil, err
	}
	c.persistent = true
	r.endCall = c
	r.releasing = release
	r.s.submit(c)
	return c, nil
}

// resetAfterRejection allows a new confirm or release request if c was never sent or failed with a
// transient error.
func (r *Reservation) resetAfterRejection(c *call, err error) {
	switch code := codeOf(err); {
	case code == coorddv1.CodeNotHeld, code == coorddv1.CodeSeqNotFound, sessionGone(err), r.s.Err() != nil:
		return
	case code == "" && !r.s.unsent(c):
		return // still in flight
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.endCall == c {
		r.endCall = nil
	}
}

// Do reserves a number and calls f with it. If f returns nil, Do confirms the number and returns
// the result of [Reservation.Confirm]. If f fails or panics, Do releases the number and propagates
// the failure. The context passed to f is also canceled when the session ends, because the number
// may then be reissued.
func (q *DenseSequence) Do(ctx context.Context, f func(ctx context.Context, number int64, fence uint64) error) error {
	r, err := q.Reserve(ctx)
	if err != nil {
		return err
	}
	inner, cancel := context.WithCancelCause(ctx)
	check := func() {
		if err := r.s.Err(); err != nil {
			cancel(err)
		} else {
			followParent(ctx, inner, cancel)
		}
	}
	stop := context.AfterFunc(r.s.ctx, check)
	succeeded := false
	defer func() {
		stop()
		cancel(nil)
		if succeeded {
			return
		}
		// If the release fails, the number is released when the session ends.
		if err := r.GiveBack(context.WithoutCancel(ctx)); err != nil {
			r.s.cfg.log.Warn("failed to release reserved number",
				"sequence", q.name, "number", r.number, "fence", r.fence, "error", err)
		}
	}()
	if err := f(checkedContext{inner, check}, r.number, r.fence); err != nil {
		return err
	}
	succeeded = true
	return r.Confirm(context.WithoutCancel(ctx))
}
