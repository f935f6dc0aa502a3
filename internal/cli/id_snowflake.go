package cli

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/idgen"
)

// timedFormat is an ID format derived from a worker's time window.
type timedFormat struct {
	pool    string // default pool
	workers uint32 // maximum that the layout can encode
	steps   int64  // IDs per worker per millisecond
	write   func(millis int64, worker, step int) (string, error)
}

var timedFormats = map[string]timedFormat{
	idgen.FormatSnowflake: {defaultSequence, idgen.SnowflakeWorkers, idgen.SnowflakeSteps,
		func(millis int64, worker, step int) (string, error) {
			id, err := idgen.NewSnowflake(millis, worker, step)
			return strconv.FormatInt(int64(id), 10), err
		}},
	idgen.FormatInt53: {verb.DefaultInt53Pool, idgen.Int53Workers, idgen.Int53Steps,
		func(millis int64, worker, step int) (string, error) {
			id, err := idgen.NewInt53(millis, worker, step)
			return strconv.FormatInt(int64(id), 10), err
		}},
}

// Limits on a worker lease's time window.
const (
	shortestWindow = time.Duration(idgen.MinWindow)
	longestWindow  = time.Duration(idgen.MaxWindow)
)

// windowLength returns the window length needed for count IDs. A longer window would push the
// timestamps of the worker's next IDs into the future.
func (f *timedFormat) windowLength(count int64) time.Duration {
	return time.Duration((count+f.steps-1)/f.steps) * time.Millisecond
}

// step returns the step of the i-th of count IDs. The IDs that do not fill a millisecond take the
// steps from first on. Those that would pass the last step take the lowest ones, so that the IDs
// increase and need no further millisecond.
func (f *timedFormat) step(i, count, first int64) int {
	step, rest := i%f.steps, count%f.steps
	if wrapped := max(0, first+rest-f.steps); i >= count-rest && step >= wrapped {
		step += first - wrapped
	}
	return int(step)
}

// nextTimed leases a worker window large enough for count IDs and generates them from the start of
// the window. It does not read the clock, because this command owns the whole window regardless of
// the current time.
func (c *clientFlags) nextTimed(cmd *cobra.Command, format, pool string, named bool, count int64) error {
	f := timedFormats[format]
	if !named {
		pool = f.pool
	}
	if err := checkName("pool", pool); err != nil {
		return err
	}
	if maxCount := f.steps * longestWindow.Milliseconds(); count > maxCount {
		return usagef("invalid --count %d: format %s fits at most %d IDs in one window", count, format, maxCount)
	}
	first := rand.Int64N(f.steps) // spreads the IDs of many runs over remainders
	return c.withClient(cmd, func(cl *client.Client) error {
		w, err := leaseWorker(cmd.Context(), cl.Operator(), pool, &f, count)
		if err != nil {
			return err
		}
		return c.writeIDs(cmd.OutOrStdout(), func(yield func(string, error) bool) {
			for i := range count {
				if !yield(f.write(w.GetTsLo()+i/f.steps, int(w.GetWorker()), f.step(i, count, first))) {
					return
				}
			}
		})
	})
}

// leaseWorker leases a window for count IDs and immediately releases the worker ID. The caller
// keeps exclusive use of the window, because later windows for that worker ID never overlap it.
func leaseWorker(
	ctx context.Context, o *client.Operator, pool string, f *timedFormat, count int64,
) (*coorddv1.WorkerReply, error) {
	w := &coorddv1.WorkerReply{}
	req := &coorddv1.WorkerAcquireRequest{
		Workers:     f.workers,
		Window:      durationpb.New(max(f.windowLength(count), shortestWindow)),
		FirstWindow: durationpb.New(f.windowLength(count)),
	}
	acquire := func() error {
		err := o.Execute(ctx, verb.WorkerAcquire.Name, pool, req, w)
		// Leaders running 0.2.0 or earlier reject first_window.
		if req.FirstWindow != nil && codeOf(err) == coorddv1.CodeBadRequest {
			req.FirstWindow = nil
			err = o.Execute(ctx, verb.WorkerAcquire.Name, pool, req, w)
		}
		return err
	}
	err := acquire()
	// The pool already exists with a different size. Accept it if it is smaller.
	if codeOf(err) == coorddv1.CodeLimitMismatch {
		if err = checkPoolFitsLayout(ctx, o, pool, f); err == nil {
			req.Workers = 0
			err = acquire()
		}
	}
	if err != nil {
		return nil, err
	}
	// If the release fails, the lease expires with its window.
	_ = o.Execute(ctx, verb.WorkerRelease.Name, pool,
		&coorddv1.WorkerReleaseRequest{Worker: w.GetWorker(), Lease: w.GetLease()}, &coorddv1.WorkerReleaseReply{})
	if capacity := (w.GetTsHi() - w.GetTsLo()) * f.steps; capacity < count {
		return nil, fmt.Errorf("pool %q leased a window for %d IDs, but %d were requested", pool, capacity, count)
	}
	return w, nil
}

// checkPoolFitsLayout returns an error if the pool has more workers than the layout can encode.
func checkPoolFitsLayout(ctx context.Context, o *client.Operator, pool string, f *timedFormat) error {
	r, err := read(ctx, o, verb.WorkerGet, pool, &coorddv1.WorkerPoolRequest{}, &coorddv1.WorkerPoolReply{})
	if err != nil {
		return err
	}
	if n := r.GetPool().GetWorkers(); n > f.workers {
		return &failure{exit: exitError, code: coorddv1.CodeLimitMismatch,
			err: fmt.Errorf("pool %q has %d workers, but this format supports at most %d; "+
				"choose another pool with --pool", pool, n, f.workers)}
	}
	return nil
}
