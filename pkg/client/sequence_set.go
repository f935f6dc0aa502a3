package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"weak"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/idgen/alloc"
)

// sequenceSet holds the ID generators of one client or session.
type sequenceSet struct {
	c       *Client
	cfg     config
	session func(context.Context) (*Session, error)

	uuids      atomic.Pointer[Sequence] // source of NewUUID; nil until first use
	v7         v7Source
	timestamps Timestamps

	mu         sync.Mutex
	all        map[rangesKey]*Sequence
	snowflakes map[generator]weak.Pointer[Snowflake]
	closed     bool
}

// rangesKey identifies a cached Sequence.
type rangesKey struct {
	name    string
	purpose coorddv1.Purpose
}

func newSequenceSet(c *Client, cfg config, session func(context.Context) (*Session, error)) *sequenceSet {
	x := &sequenceSet{
		c:          c,
		cfg:        cfg,
		session:    session,
		all:        make(map[rangesKey]*Sequence),
		snowflakes: make(map[generator]weak.Pointer[Snowflake]),
	}
	x.v7.init(x)
	x.timestamps.init(c, cfg)
	return x
}

// get returns the Sequence for a name and purpose, creating it if necessary.
func (x *sequenceSet) get(
	ctx context.Context, name string, purpose coorddv1.Purpose, opts []SequenceOption,
) (*Sequence, error) {
	if err := checkName("sequence", name); err != nil {
		return nil, err
	}
	key := rangesKey{name, purpose}
	x.mu.Lock()
	known := x.all[key]
	x.mu.Unlock()
	if known != nil && len(opts) == 0 {
		return known, nil
	}
	info, err := x.describe(ctx, name, opts, nil)
	if err != nil {
		return nil, fmt.Errorf("sequence %q: %w", name, err)
	}
	if info.GetDense() {
		return nil, fmt.Errorf("sequence %q: %w",
			name, localError(coorddv1.CodeBadRequest, "sequence is gapless; use DenseSequence"))
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	known = x.all[key]
	if known != nil {
		return known, nil
	}
	q := &Sequence{name: name, purpose: purpose, cycle: info.GetCycle(), set: x}
	lease := x.c.limitWaiters(x.cfg.timeout, q.lease)
	if info.GetOrder() == coorddv1.Order_STRICT {
		q.strict = &strictQueue{lease: lease, maxCount: info.GetMaxRange()}
	} else {
		q.ranges = alloc.New(alloc.Config{Fetch: lease, MaxRange: info.GetMaxRange()})
	}
	x.all[key] = q
	return q, nil
}

// describe fetches a sequence's definition, creating the sequence if necessary. kind, if not nil,
// is an additional option for creation.
func (x *sequenceSet) describe(
	ctx context.Context, name string, opts []SequenceOption, kind SequenceOption,
) (*coorddv1.Sequence, error) {
	for first := true; ; first = false {
		var rep coorddv1.SequenceReply
		if len(opts) == 0 {
			_, err := x.c.request(ctx, x.cfg, verb.IDGet, name, &coorddv1.SequenceRequest{}, &rep)
			if err == nil || codeOf(err) != coorddv1.CodeSeqNotFound {
				return rep.GetSequence(), err
			}
		}
		req := &coorddv1.SequenceCreateRequest{}
		for _, o := range opts {
			o(req)
		}
		if kind != nil {
			kind(req)
		}
		err := x.execute(ctx, name, verb.IDCreate, req, &rep)
		if codeOf(err) == coorddv1.CodeSeqConflict && len(opts) == 0 && first {
			continue // another client just created it with different options
		}
		return rep.GetSequence(), err
	}
}

// execute runs a command in the set's session. If that session had already expired, execute retries
// once in a new session.
func (x *sequenceSet) execute(ctx context.Context, name string, v *verb.Spec, req, rep proto.Message) error {
	return x.c.retryAfterExpiry(ctx, x.cfg.timeout, func(ctx context.Context) (repeatable bool, err error) {
		s, done, err := x.sessionFor(ctx, v, req)
		if err != nil {
			return false, err
		}
		err = s.execute(ctx, v, name, req, rep)
		done()
		return !errors.Is(err, ErrOutcomeUnknown), err
	})
}

// close stops all generators and cancels their pending refills.
func (x *sequenceSet) close() {
	x.mu.Lock()
	x.closed = true
	all, snowflakes := slices.Collect(maps.Values(x.all)), slices.Collect(maps.Keys(x.snowflakes))
	x.mu.Unlock()
	for _, s := range snowflakes {
		s.source.End()
		s.lessor.closeBurstSession()
	}
	x.v7.ranges.Close()
	x.timestamps.queue.close()
	for _, q := range all { // do not hold the mutex, because a refill may need it to finish
		if q.ranges != nil {
			q.ranges.Close()
		} else {
			q.strict.close()
		}
	}
}

// evict removes q from the cache, so that the next call for its name fetches the definition again.
func (x *sequenceSet) evict(q *Sequence) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.uuids.CompareAndSwap(q, nil)
	if key := (rangesKey{q.name, q.purpose}); x.all[key] == q {
		delete(x.all, key)
	}
}

// lease allocates a range of minCount to count numbers from the service.
func (q *Sequence) lease(ctx context.Context, count, minCount int64) (Range, error) {
	r, err := q.set.lease(ctx, q.name, q.purpose, count, minCount)
	if code := codeOf(err); code == coorddv1.CodeSeqNotFound || code == coorddv1.CodeCountTooLarge && minCount < count {
		q.set.evict(q) // the sequence was deleted, or recreated with different options
	}
	return r, err
}

func (x *sequenceSet) lease(
	ctx context.Context, name string, purpose coorddv1.Purpose, count, minCount int64,
) (Range, error) {
	var rep coorddv1.SequenceAllocReply
	req := &coorddv1.SequenceAllocRequest{Count: count, MinCount: minCount, Purpose: purpose}
	if err := x.execute(ctx, name, verb.IDAlloc, req, &rep); err != nil {
		return Range{}, err
	}
	return Range{Lo: rep.GetLo(), Count: rep.GetCount(), Step: rep.GetStep(), SequenceID: rep.GetSequenceId(),
		Generation: rep.GetGeneration(), Domain: uint16(rep.GetDomain())}, nil
}
