package client

import (
	"context"
	"errors"
	"fmt"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client/internal/coarseclock"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/idgen/alloc"
)

const (
	// uuidSequence is the per-namespace sequence used by NewUUID. It is separate so that UUIDs
	// leave no gaps in other sequences.
	uuidSequence = "uuid"
	// v7Sequence names the cluster-wide sequence used for all version 7 UUIDs.
	v7Sequence = "uuid7"
)

// NewUUID returns a version 8 UUID (RFC 9562) that is unique within the cluster. It encodes a
// number from the namespace's "uuid" sequence, the sequence's ID and the cluster's domain. UUIDs
// sort in the order in which their ranges were allocated. They are predictable, so do not use them
// as secrets.
//
// NewUUID sends no request if a leased number is available. Otherwise ctx bounds the wait.
func (p *primitives) NewUUID(ctx context.Context) (u idgen.UUID, err error) {
	err = p.sequences.uuid(ctx, &u)
	return u, err
}

// NewUUIDv7 returns a version 7 UUID (RFC 9562) that is unique within the cluster, regardless of
// clock errors. It encodes a number from a cluster-wide sequence and the cluster's domain. Its
// millisecond timestamp comes from the local clock and serves only for sorting.
//
// UUIDs from one client sort in the order of creation, and their timestamps never decrease. Under
// load the clock is sampled once per millisecond, so a timestamp may lag by a few milliseconds, by
// tens of milliseconds if the CPU is saturated, and briefly after a suspend.
//
// NewUUIDv7 sends no request if a leased number is available. Otherwise ctx bounds the wait. It
// fails with code TIME_OVERFLOW if the clock is before 1970.
func (p *primitives) NewUUIDv7(ctx context.Context) (u idgen.UUID, err error) {
	err = p.sequences.v7.uuid(ctx, &u)
	return u, err
}

// NewSealedUUIDv7 is like [Client.NewUUIDv7], but encrypts the UUID with sealer. Without the key, a
// UUID reveals neither other UUIDs nor how many were issued. Sealed UUIDs sort only by their
// timestamp.
func (p *primitives) NewSealedUUIDv7(ctx context.Context, sealer *idgen.Sealer) (idgen.UUID, error) {
	return p.sequences.v7.sealed(ctx, sealer)
}

// uuid writes a UUID directly to u, because each copy would cost as much as generating it.
func (x *sequenceSet) uuid(ctx context.Context, u *idgen.UUID) error {
	q := x.uuids.Load()
	if q == nil {
		return x.uuidSlowPath(ctx, u)
	}
	if err := q.ranges.TakeV8(ctx, u); err != nil {
		if codeOf(err) == coorddv1.CodeSeqNotFound { // the sequence was deleted; recreate it
			return x.uuidSlowPath(ctx, u)
		}
		return fmt.Errorf("failed to generate UUID: %w", q.wrap(err))
	}
	return nil
}

// uuidSlowPath handles a sequence that is not cached yet or is strict. A strict
// sequence needs one request per UUID.
func (x *sequenceSet) uuidSlowPath(ctx context.Context, u *idgen.UUID) error {
	q, err := x.get(ctx, uuidSequence, coorddv1.Purpose_UUID, nil)
	switch {
	case err != nil:
		return fmt.Errorf("failed to generate UUID: %w", err)
	case q.cycle:
		cfg := x.cfg
		if err := x.c.resolve(ctx, &cfg); err != nil {
			return fmt.Errorf("failed to generate UUID: %w", err)
		}
		return fmt.Errorf("failed to generate UUID: %w", localError(coorddv1.CodeBadRequest,
			"sequence %q in namespace %q cycles, so its numbers are not unique", uuidSequence, cfg.namespace))
	case q.ranges != nil:
		x.uuids.Store(q)
		if err := q.ranges.TakeV8(ctx, u); err != nil {
			return fmt.Errorf("failed to generate UUID: %w", q.wrap(err))
		}
		return nil
	}
	r, err := q.lease(ctx, 1, 1)
	if err != nil {
		return fmt.Errorf("failed to generate UUID: %w", q.wrap(err))
	}
	*u = idgen.V8(uint64(r.Lo), r.Domain, uint32(r.SequenceID))
	return nil
}

// v7Source generates version 7 UUIDs.
type v7Source struct {
	ranges *alloc.Allocator
	millis coarseclock.Millis
}

func (v *v7Source) init(x *sequenceSet) {
	lease := func(ctx context.Context, count, minCount int64) (Range, error) {
		r, err := x.lease(ctx, v7Sequence, coorddv1.Purpose_UUID7, count, minCount)
		outOfRange := r.Lo < 1 || r.Count < 1 || r.Lo > idgen.MaxV7Number-r.Count+1
		if err == nil && (r.SequenceID != 0 || r.Step != 1 || outOfRange) {
			err = localError(coorddv1.CodeSeqNotFound, "the cluster does not support version 7 UUIDs; upgrade its members")
		}
		return r, err
	}
	v.ranges = alloc.New(alloc.Config{Fetch: x.c.limitWaiters(x.cfg.timeout, lease)})
	v.millis.Init(x.c.clock, x.c.spawn, v.ranges.Given)
}

func (v *v7Source) uuid(ctx context.Context, u *idgen.UUID) error {
	n, from, err := v.ranges.Take(ctx)
	if err != nil {
		return v.wrap(err)
	}
	if err := u.PutV7(v.millis.Now(), uint64(n), from.Domain); err != nil {
		return v.wrap(localError(coorddv1.CodeTimeOverflow, "%v", err))
	}
	return nil
}

func (v *v7Source) sealed(ctx context.Context, sealer *idgen.Sealer) (u idgen.UUID, err error) {
	if sealer == nil {
		return u, v.wrap(localError(coorddv1.CodeBadRequest, "sealer must not be nil"))
	}
	if err = v.uuid(ctx, &u); err != nil {
		return u, err
	}
	return sealer.Seal(u), nil
}

func (v *v7Source) wrap(err error) error {
	if errors.Is(err, alloc.ErrClosed) {
		err = ErrClosed
	}
	return fmt.Errorf("failed to generate UUIDv7: %w", err)
}
