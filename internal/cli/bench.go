package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/latency"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// benchFlags are the flags of `bench`.
type benchFlags struct {
	clients          int
	workload         string
	duration, warmUp time.Duration
}

// benchResult is the JSON output of `bench`.
type benchResult struct {
	Workload   string      `json:"workload"`
	Clients    int         `json:"clients"`
	Ops        int64       `json:"ops"`
	OpsPerS    float64     `json:"ops_per_s"`
	P50us      float64     `json:"p50_us"`
	P99us      float64     `json:"p99_us"`
	P999us     float64     `json:"p999_us"`
	Errors     int64       `json:"errors"`
	CPUusPerOp float64     `json:"cpu_us_per_op"`
	Nodes      []benchNode `json:"nodes"`

	firstError  error
	cpuMeasured bool // false unless a node runs on this host
}

type benchNode struct {
	Name     string `json:"name"`
	RSSBytes int64  `json:"rss_bytes"`
}

func benchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark a cluster",
		Long: "Benchmark a cluster. Each simulated client uses a separate connection.\n\n" +
			"Workloads:\n" +
			"  lock     each client acquires and releases its own lock\n" +
			"  contend  all clients acquire and release the same lock\n" +
			"  id       each client gets numbers from one sequence, using cached ranges\n" +
			"  read     each client reads the state of a lock (linearizable)\n\n" +
			"For lock and contend, one operation is an acquire and a release, including any\n" +
			"time spent waiting. CPU time and memory are reported only for nodes on this host\n" +
			"that did not restart during the run.",
		Example: "  # Run the lock workload with 64 clients for 5 seconds\n" +
			"  coordd bench\n\n" +
			"  # Measure contention on a single lock\n" +
			"  coordd bench --workload contend --clients 16 --duration 30s -o json",
		Args: exactly(0),
	}
	c := addClientFlags(cmd)
	var o benchFlags
	cmd.Flags().IntVar(&o.clients, "clients", 64, "number of concurrent clients, 1 to 4096")
	cmd.Flags().StringVar(&o.workload, "workload", "lock", "workload to run: lock, contend, id or read")
	completeValues(cmd, "workload", "lock", "contend", "id", "read")
	cmd.Flags().DurationVar(&o.duration, "duration", 5*time.Second, "duration of the measurement")
	cmd.Flags().DurationVar(&o.warmUp, "warm-up", 500*time.Millisecond, "warm-up time before the measurement starts")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case benchWorkloads[o.workload] == nil:
			return usagef("invalid --workload %q: must be one of lock, contend, id, read", o.workload)
		case o.clients < 1 || o.clients > 4096:
			return usagef("invalid --clients %d: must be between 1 and 4096", o.clients)
		case o.duration <= 0 || o.duration > time.Hour:
			return usagef("invalid --duration %v: must be positive and at most 1h", o.duration)
		case o.warmUp < 0 || o.warmUp > time.Hour:
			return usagef("invalid --warm-up %v: must be between 0 and 1h", o.warmUp)
		}
		return c.withClient(cmd, func(cl *client.Client) error {
			bar := newProgress(cmd, *c.format)
			r, err := c.bench(cmd.Context(), cl, o, bar)
			bar.end()
			if err != nil {
				return err
			}
			if r.Ops == 0 && r.firstError != nil {
				return r.firstError
			}
			if *c.format != outputText {
				b, err := json.Marshal(r)
				if err != nil {
					return err
				}
				return writeDocument(cmd.OutOrStdout(), *c.format, b)
			}
			return r.print(cmd)
		})
	}
	return cmd
}

func (r *benchResult) print(cmd *cobra.Command) error {
	out := cmd.OutOrStdout()
	cpu := dash
	if r.cpuMeasured {
		cpu = micros(r.CPUusPerOp)
	}
	err := table(out, []string{"WORKLOAD", "CLIENTS", "OPS", "OPS/S", "P50", "P99", "P99.9", "ERRORS", "CPU/OP"},
		[][]string{{
			r.Workload, fmt.Sprint(r.Clients), fmt.Sprint(r.Ops), fmt.Sprintf("%.0f", r.OpsPerS), micros(r.P50us),
			micros(r.P99us), micros(r.P999us), fmt.Sprint(r.Errors), cpu}})
	if err != nil {
		return err
	}
	var rows [][]string
	for _, n := range r.Nodes {
		memory := dash
		if n.RSSBytes > 0 {
			memory = bytesText(uint64(n.RSSBytes))
		}
		rows = append(rows, []string{n.Name, memory})
	}
	fmt.Fprintln(out)
	if r.firstError != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "coordd: first error: %v\n", r.firstError)
	}
	return table(out, []string{"NODE", "MEMORY"}, rows)
}

func micros(us float64) string {
	if us < 10 {
		return fmt.Sprintf("%.2fµs", us)
	}
	return fmt.Sprintf("%.0fµs", us)
}

// benchClient is one simulated client.
type benchClient struct {
	c      *clientFlags
	number int
	run    string // distinguishes concurrent benchmark runs
	cl     *client.Client
	seq    *client.Sequence
}

func (b *benchClient) close() {
	if b.cl != nil {
		_ = b.cl.Close() // if Close fails, the client's sessions expire
	}
}

// benchWorkload is the measured operation and its per-client setup.
type benchWorkload struct {
	prepare func(ctx context.Context, b *benchClient) error
	op      func(ctx context.Context, b *benchClient) error
}

const benchSequence = "bench"

var benchWorkloads = map[string]*benchWorkload{
	"lock": {connectLibrary, func(ctx context.Context, b *benchClient) error {
		return lockPair(ctx, b, fmt.Sprintf("bench/%s/%d", b.run, b.number))
	}},
	"contend": {connectLibrary, func(ctx context.Context, b *benchClient) error {
		return lockPair(ctx, b, fmt.Sprintf("bench/%s/one", b.run))
	}},
	"id": {func(ctx context.Context, b *benchClient) (err error) {
		if err = connectLibrary(ctx, b); err == nil {
			b.seq, err = b.cl.Sequence(ctx, benchSequence+"-"+b.run)
		}
		return err
	}, func(ctx context.Context, b *benchClient) error {
		_, err := b.seq.Next(ctx)
		return err
	}},
	"read": {connectLibrary, func(ctx context.Context, b *benchClient) error {
		_, err := b.cl.LockInfo(ctx, fmt.Sprintf("bench/%s/%d", b.run, b.number))
		return err
	}},
}

func connectLibrary(ctx context.Context, b *benchClient) (err error) {
	b.cl, err = b.c.connect(ctx, client.WithOwner(fmt.Sprintf("bench-%d", b.number)))
	return err
}

func lockPair(ctx context.Context, b *benchClient, name string) error {
	l, err := b.cl.Lock(ctx, name)
	if err != nil {
		return err
	}
	return l.Unlock(ctx)
}

// bench runs a workload and returns its measurements.
func (c *clientFlags) bench(ctx context.Context, cl *client.Client, o benchFlags, bar *progress) (*benchResult, error) {
	st, err := c.clusterStatus(ctx, cl)
	if err != nil {
		return nil, needing(verb.StatusKey+" and its namespace in `namespaces`", err)
	}
	w := benchWorkloads[o.workload]
	clients, err := c.benchClients(ctx, o, w)
	defer func() {
		var wg sync.WaitGroup
		for _, b := range clients {
			wg.Go(b.close)
		}
		wg.Wait()
	}()
	if err != nil {
		return nil, err
	}
	if o.workload == "id" {
		defer func() { // best effort: a leftover sequence is harmless
			_ = cl.Operator().Execute(context.WithoutCancel(ctx), verb.IDDelete.Name, benchSequence+"-"+clients[0].run,
				&coorddv1.SequenceRequest{}, &coorddv1.SequenceReply{})
		}()
	}
	runWorkload(ctx, clients, w, o.warmUp)
	before := cpuTimes(st.Nodes)
	stop := bar.showElapsed("measuring", o.duration)
	m := runWorkload(ctx, clients, w, o.duration)
	stop()
	after := cpuTimes(st.Nodes)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	r := &benchResult{
		Workload:   o.workload,
		Clients:    o.clients,
		Ops:        m.latencies.Count(),
		Errors:     m.errors,
		firstError: m.firstError,
		P50us:      microseconds(m.latencies.Quantile(0.5)),
		P99us:      microseconds(m.latencies.Quantile(0.99)),
		P999us:     microseconds(m.latencies.Quantile(0.999)),
		Nodes:      []benchNode{},
	}
	r.OpsPerS = float64(r.Ops) / m.elapsed.Seconds()
	var used time.Duration
	for _, n := range st.Nodes {
		if exitedBetween(n, before, after) {
			continue
		}
		r.cpuMeasured = r.cpuMeasured || after[n.GetName()] > 0
		used += after[n.GetName()] - before[n.GetName()]
		r.Nodes = append(r.Nodes, benchNode{n.GetName(), memoryOf(n)})
	}
	if r.Ops > 0 {
		r.CPUusPerOp = float64(used.Microseconds()) / float64(r.Ops)
	}
	return r, nil
}

// benchClients connects all clients with bounded concurrency. It returns the clients even on error,
// so that the caller can close them.
func (c *clientFlags) benchClients(ctx context.Context, o benchFlags, w *benchWorkload) ([]*benchClient, error) {
	run := fmt.Sprintf("%x", randomBytes(4))
	clients := make([]*benchClient, o.clients)
	errs := make([]error, o.clients)
	var wg sync.WaitGroup
	slots := make(chan struct{}, 16)
	for i := range clients {
		clients[i] = &benchClient{c: c, number: i, run: run}
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			if ctx.Err() == nil {
				errs[i] = w.prepare(ctx, clients[i])
			}
		})
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return clients, err
		}
	}
	return clients, ctx.Err()
}

// benchMeasurement holds the results of one call to runWorkload.
type benchMeasurement struct {
	latencies  latency.Histogram
	errors     int64
	firstError error
	elapsed    time.Duration
}

// runWorkload runs the workload in a closed loop on every client for d, then waits for the
// operations in flight.
func runWorkload(ctx context.Context, clients []*benchClient, w *benchWorkload, d time.Duration) *benchMeasurement {
	m := &benchMeasurement{}
	var errs atomic.Int64
	var mu sync.Mutex
	var wg sync.WaitGroup
	begin := time.Now()
	for _, b := range clients {
		wg.Go(func() {
			var own latency.Histogram
			for at := time.Now(); at.Sub(begin) < d && ctx.Err() == nil; {
				err := w.op(ctx, b)
				now := time.Now()
				if err == nil {
					own.Add(now.Sub(at))
					at = now
					continue
				}
				if !errors.Is(err, context.Canceled) {
					errs.Add(1)
					mu.Lock()
					if m.firstError == nil {
						m.firstError = err
					}
					mu.Unlock()
				}
				if errors.Is(err, client.ErrClosed) {
					break
				}
				time.Sleep(time.Millisecond) // avoid a busy loop when operations fail immediately
				at = time.Now()
			}
			mu.Lock()
			m.latencies.Merge(&own)
			mu.Unlock()
		})
	}
	wg.Wait()
	m.errors = errs.Load()
	m.elapsed = time.Since(begin)
	return m
}

// microseconds converts d to microseconds, rounded to two decimal places.
func microseconds(d time.Duration) float64 { return math.Round(float64(d)/10) / 100 }
