package gateway

import (
	"cmp"
	"context"
	"maps"
	"strconv"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/idgen"
)

const (
	defaultSequence = "default" // same default as the CLI

	maxPools = 16 // worker pools per login connection and namespace

	slowLease = 500 * time.Millisecond // well below the clients' timeout for one attempt
)

// idsResponse is the response to POST /ids.
type idsResponse struct {
	IDs []string `json:"ids"`
}

// generateIDs generates IDs from a sequence or a worker pool.
func generateIDs(c *call) error {
	seq, pool := "", ""
	if err := extract(c.params, "seq", &seq); err != nil {
		return err
	}
	if err := extract(c.params, "pool", &pool); err != nil {
		return err
	}
	key, err := c.key()
	if err != nil {
		return err
	}
	m := new(coorddv1.IdNextRequest)
	if err := c.params.into(m); err != nil {
		return err
	}
	format := m.GetFormat()
	flake := format == idgen.FormatSnowflake || format == idgen.FormatInt53
	switch {
	case flake && seq != "":
		return badRequest("seq is not valid for %s IDs: use pool", format)
	case !flake && pool != "":
		return badRequest("pool requires format=snowflake or format=int53")
	case seq == "" && format == idgen.FormatUUID7:
		seq = idgen.FormatUUID7 // UUIDs come from a fixed sequence
	case seq == "":
		seq = defaultSequence
	}
	if format == idgen.FormatInt53 {
		pool = cmp.Or(pool, verb.DefaultInt53Pool)
	}
	pool = cmp.Or(pool, defaultSequence)
	for _, name := range []string{seq, pool} {
		if err := subjects.CheckName(name); err != nil {
			return reject(coorddv1.CodeBadName, "name %v", err)
		}
	}
	if flake {
		if key != nil {
			return badRequest("%s is not supported for %s IDs: a retry returns new IDs", keyHeader, format)
		}
		ctx, stop := c.untilThrottled(pool)
		defer stop()
		ids, err := c.snowflakes(ctx, pool, format, int(m.GetCount()))
		if err != nil {
			if cause := context.Cause(ctx); cause != nil && retry.ClassOf(cause) == retry.Throttled {
				return cause
			}
			return err
		}
		return c.respond(&idsResponse{ids})
	}
	out := new(coorddv1.IdNextReply)
	if key != nil {
		err = c.executeOnce(key, verb.IDNext, seq, m, out)
	} else {
		err = c.operator().Ask(c.ctx, verb.IDNext.Name, seq, m, out)
	}
	if err != nil {
		return err
	}
	return c.respond(&idsResponse{out.GetIds()})
}

// untilThrottled returns a context that ends with the rate limit's rejection, for a caller that retries
// at its turn. A generator serves many calls and retries by itself, so a slow call needs a read of its
// own to get a turn.
func (c *call) untilThrottled(pool string) (_ context.Context, stop func()) {
	if !c.relay.CallerRetries {
		return c.ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(c.ctx)
	op := c.operator()
	timer := time.AfterFunc(slowLease, func() {
		// The generator reports any other failure.
		err := op.Ask(ctx, verb.WorkerGet.Name, pool, new(coorddv1.WorkerPoolRequest), new(coorddv1.WorkerPoolReply))
		if err != nil && retry.ClassOf(err) == retry.Throttled {
			cancel(err)
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// snowflakeSources holds the snowflake generators that a login has used.
type snowflakeSources struct {
	mu      sync.Mutex
	pools   map[string]*client.Snowflake // by namespace, format and name
	leasing map[string]*pendingLease
	counts  map[string]int // by namespace

	clients []*client.Client
}

// pendingLease is the creation of a generator. Its waiters share its failure, because each would
// otherwise wait for the timeouts of all earlier ones.
type pendingLease struct {
	done chan struct{}
	err  error // nil if the lease succeeded, or its caller left
}

// idsPerTurn is how many snowflakes a request generates before it yields the CPU.
const idsPerTurn = 256

// snowflakes generates n IDs from a pool. The worker stays leased while the login's connection is
// open and the generator is in use.
func (c *call) snowflakes(ctx context.Context, pool, format string, n int) ([]string, error) {
	n = max(n, 1)
	if n > verb.MaxIDTexts {
		return nil, reject(coorddv1.CodeCountTooLarge, "requested %d IDs; the limit is %d per request",
			n, verb.MaxIDTexts)
	}
	source, err := c.source(ctx, pool, format)
	if err != nil {
		return nil, err
	}
	ids := make([]string, n)
	for i := range ids {
		if i%idsPerTurn == idsPerTurn-1 {
			c.g.limits.Pace(ctx, c.tenant)
		}
		id, err := source.Next(ctx)
		if err != nil {
			return nil, err
		}
		ids[i] = strconv.FormatInt(id, 10)
	}
	return ids, nil
}

// source returns the generator for a pool and format. Each generator has its own client, because a
// client is bound to one namespace.
func (c *call) source(ctx context.Context, pool, format string) (*client.Snowflake, error) {
	f, key := &c.x.snowflakes, c.ns+"."+format+"."+pool
	f.mu.Lock()
	defer f.mu.Unlock()
	for l := f.leasing[key]; l != nil; l = f.leasing[key] {
		f.mu.Unlock()
		select {
		case <-l.done:
		case <-ctx.Done():
		}
		f.mu.Lock()
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if l.err != nil {
			return nil, l.err
		}
	}
	if s := f.pools[key]; s != nil {
		return s, nil
	}
	if f.counts[c.ns] >= maxPools || len(f.pools)+len(f.leasing) >= maxPools*maxPools && f.counts[c.ns] > 0 {
		c.g.overloaded(c.tenant)
		return nil, reject(coorddv1.CodeBusy, "too many worker pools in use (limit %d): retry in a minute", maxPools)
	}
	cl, err := c.g.newClient(c.x.nc, client.WithNamespace(c.ns), client.WithOwner("HTTP "+c.login.User))
	if err != nil {
		return nil, err
	}
	if f.pools == nil {
		f.pools = make(map[string]*client.Snowflake)
		f.leasing = make(map[string]*pendingLease)
		f.counts = make(map[string]int)
	}
	l := &pendingLease{done: make(chan struct{})}
	f.leasing[key] = l
	f.counts[c.ns]++
	f.mu.Unlock() // a throttled lease must not delay the login's other pools
	s, err := newGenerator(ctx, cl, pool, format)
	if err != nil {
		_ = cl.Close() // the client holds no lease
	}
	f.mu.Lock()
	if ctx.Err() == nil {
		l.err = err
	}
	close(l.done)
	delete(f.leasing, key)
	if err != nil {
		f.counts[c.ns]--
		maps.DeleteFunc(f.counts, func(_ string, n int) bool { return n == 0 })
		return nil, err
	}
	f.pools[key] = s
	f.clients = append(f.clients, cl)
	return s, nil
}

// newGenerator leases a worker. A request has no pool size, so int53 accepts any pool that fits.
func newGenerator(ctx context.Context, cl *client.Client, pool, format string) (*client.Snowflake, error) {
	if format != idgen.FormatInt53 {
		return cl.Snowflake(ctx, pool)
	}
	s, err := cl.Snowflake(ctx, pool, client.Int53())
	if codeOf(err) != coorddv1.CodeLimitMismatch {
		return s, err
	}
	reply := new(coorddv1.WorkerPoolReply)
	if err := cl.Operator().Ask(ctx, verb.WorkerGet.Name, pool, new(coorddv1.WorkerPoolRequest), reply); err != nil {
		return nil, err
	}
	workers := int(reply.GetPool().GetWorkers())
	if workers > idgen.Int53Workers {
		return nil, reject(coorddv1.CodeLimitMismatch,
			"pool %q has %d workers, but int53 supports at most %d: use another pool", pool, workers, idgen.Int53Workers)
	}
	return cl.Snowflake(ctx, pool, client.Int53(), client.Workers(workers))
}
