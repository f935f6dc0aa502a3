//go:build e2e || disk || net || load || compose

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/models"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// workload runs clients that acquire and release exclusive locks and allocate IDs, and records
// their observations.
type workload struct {
	*cluster
	urls    string
	locks   int
	options []client.Option // additional client options
	pace    time.Duration   // delay between a client's rounds
	payload string          // lock metadata, to make the log grow
	hist    *history

	ops   atomic.Int64 // completed lock/unlock pairs
	stamp atomic.Int64 // part of the lock names that rename changes

	mu     sync.Mutex
	errs   map[string]int
	fences map[uint64]string
	ids    map[string]bool
	top    int64 // highest number from the sequence
	served []grant
	over   time.Time // when the clients were stopped

	changes []change // changes made to the cluster during the run
}

// grant is one lock grant to a client.
type grant struct {
	client        int
	requested, at time.Time
}

func newWorkload(c *cluster, locks int) *workload {
	w := &workload{cluster: c, urls: c.NATSURLs(), locks: locks, errs: map[string]int{}, fences: map[uint64]string{}, ids: map[string]bool{}}
	w.hist = w.history(models.Lock())
	return w
}

// rename switches the clients to a new set of locks.
func (w *workload) rename() {
	w.stamp.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.served = nil
}

// opsALock is the approximate number of acquires per lock before the clients switch to new locks.
// Short histories are quick to check.
const opsALock = 200

// pick returns a random lock name.
func (w *workload) pick() string {
	return fmt.Sprintf("e2e/%d-%d/%d", w.stamp.Load(), w.ops.Load()/opsALock/int64(w.locks), rand.IntN(w.locks))
}

// connect opens a client with its own session. This may be slow while a node is down.
func (w *workload) connect(ctx context.Context, owner string, opts ...client.Option) (*client.Client, error) {
	return connectApp(ctx, w.Profile, w.urls, slices.Concat([]client.Option{client.WithOwner(owner), client.WithTimeout(15 * time.Second)}, w.options, opts)...)
}

// bounded returns the context for one operation. It is independent of the run's context, so that
// the last operations can complete.
func bounded() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), 20*time.Second)
}

// run runs n clients until ctx is done.
func (w *workload) run(ctx context.Context, n int) {
	w.t.Helper()
	defer context.AfterFunc(ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.over = time.Now()
	})()
	var wg sync.WaitGroup
	for id := range n {
		wg.Go(func() {
			if err := w.work(ctx, id); err != nil && ctx.Err() == nil {
				w.t.Errorf("client %d: %v", id, err)
			}
		})
	}
	wg.Wait()
}

func (w *workload) work(ctx context.Context, id int) error {
	first, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	c, err := w.connect(first, fmt.Sprintf("client-%d", id))
	if err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	defer c.Close()
	seq, err := c.Sequence(first, "e2e-ids")
	if err != nil {
		return fmt.Errorf("sequence: %w", err)
	}
	for ; ctx.Err() == nil; pause(ctx, w.pace) {
		w.lock(c, id)
		for range 5 {
			w.draw(c, seq)
		}
	}
	return nil
}

// lock acquires a lock, sometimes reads it from the leader, and releases it.
func (w *workload) lock(c *client.Client, id int) {
	ctx, cancel := bounded()
	defer cancel()
	opts := []client.LockOption{client.Wait(10 * time.Second)}
	if w.payload != "" {
		opts = append(opts, client.Meta(map[string]string{"payload": w.payload}))
	}
	name, asked, call := w.pick(), time.Now(), w.hist.Now()
	l, err := c.Lock(ctx, name, opts...)
	if err != nil {
		if !errors.Is(err, client.ErrWaitTimeout) {
			w.fail("lock", err)
		}
		return
	}
	h := models.Hold{Name: name, Fence: l.Fence(), Count: 1}
	sure := w.hist.recordGrant(name, id, models.Op{Holds: []models.Hold{h}}, call)
	w.recordGrant(id, asked)
	if rand.IntN(8) == 0 {
		call := w.hist.Now()
		if err := l.Verify(ctx); err != nil {
			w.fail("verify", err)
		} else {
			w.hist.Add(name, id, models.Op{Kind: models.Read, Name: name, Holds: []models.Hold{h}}, call, w.hist.Now())
		}
	}
	w.hist.release(ctx, name, id, l, sure, models.Release, h)
	w.ops.Add(1)
}

// recordGrant records that a client got the lock that it requested at the given time.
func (w *workload) recordGrant(client int, asked time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.served = append(w.served, grant{client, asked, time.Now()})
}

// draw allocates a number and a UUID.
func (w *workload) draw(c *client.Client, seq *client.Sequence) {
	ctx, cancel := bounded()
	defer cancel()
	n, err := seq.Next(ctx)
	if err != nil {
		w.fail("id", err)
		return
	}
	w.recordID(fmt.Sprint(n))
	w.mu.Lock()
	w.top = max(w.top, n)
	w.mu.Unlock()
	u, err := c.NewUUID(ctx)
	if err != nil {
		w.fail("id", err)
		return
	}
	w.recordID(u.String())
}

// recordID records an ID and checks that it is unique.
func (w *workload) recordID(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ids[id] {
		w.t.Errorf("duplicate ID %s", id)
	}
	w.ids[id] = true
}

// fail counts an error, truncating its text so that similar errors are grouped.
func (w *workload) fail(what string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := err.Error()
	w.errs[what+": "+text[:min(len(text), 100)]]++
}

// servedSince returns the number of clients that were granted a lock requested after t.
func (w *workload) servedSince(t time.Time) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	clients := map[int]bool{}
	for _, g := range w.served {
		if g.requested.After(t) {
			clients[g.client] = true
		}
	}
	return len(clients)
}

// waitFor waits for n more lock/unlock pairs.
func (w *workload) waitFor(n int64) {
	w.t.Helper()
	goal := w.ops.Load() + n
	testenv.Eventually(w.t, fmt.Sprintf("%d more operations", n), func() bool { return w.ops.Load() >= goal })
}

// holdThrough makes clients hold some locks for the whole run. A lost hold is reported immediately.
// The returned function checks that all holds survived and releases them.
func (w *workload) holdThrough(clients, each int, opts ...client.Option) (release func()) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	var locks []*client.Lock
	var released atomic.Bool
	for i := range clients {
		c, err := w.connect(ctx, fmt.Sprintf("holder-%d", i), opts...)
		if err != nil {
			w.t.Fatal(err)
		}
		w.t.Cleanup(func() { // after a failure the cluster may be down
			released.Store(true)
			_ = c.Close()
		})
		for k := range each {
			l, err := c.Lock(ctx, fmt.Sprintf("held/%d-%d", i, k))
			if err != nil {
				w.t.Fatal(err)
			}
			locks = append(locks, l)
			context.AfterFunc(l.Context(), func() {
				if !released.Load() {
					w.t.Errorf("%s should be held throughout the run, but was lost: %v", l.Name(), context.Cause(l.Context()))
				}
			})
		}
	}
	return func() {
		w.t.Helper()
		released.Store(true)
		ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
		defer cancel()
		for _, l := range locks {
			if err := errors.Join(l.Valid(), l.Verify(ctx), l.Unlock(ctx)); err != nil {
				w.t.Errorf("%s was not held throughout the run: %v", l.Name(), err)
			}
		}
	}
}

// during runs clients while do runs, and then checks all their observations.
func (w *workload) during(clients int, do func(ctx context.Context)) {
	w.t.Helper()
	release := w.holdThrough(1, 1)
	ctx, cancel := context.WithCancel(context.Background())
	var working sync.WaitGroup
	working.Go(func() { w.run(ctx, clients) })
	do(ctx)
	cancel()
	working.Wait()
	w.waitReady(w.Members...)
	release()
	w.check()
}

// check logs the statistics and checks the clients' results against each other and against the
// cluster's state.
func (w *workload) check() {
	w.t.Helper()
	w.t.Logf("%d lock/unlock pairs, %d fences, %d IDs", w.ops.Load(), len(w.fences), len(w.ids))
	for _, k := range slices.Sorted(maps.Keys(w.errs)) {
		w.t.Logf("seen by clients: %5d × %s", w.errs[k], k)
	}
	if w.ops.Load() == 0 {
		w.t.Error("no operations completed")
	}
	w.hist.check()
	w.nothingLost()
}

// nothingLost checks that the current leader continues above everything issued so far, and that all
// nodes converge.
func (w *workload) nothingLost() {
	w.t.Helper()
	var reply struct {
		Sequence struct {
			Next int64 `json:"next,string"`
		} `json:"sequence"`
	}
	w.request("coord.v1.default.id.get.e2e-ids", "{}", &reply)
	if reply.Sequence.Next <= w.top {
		w.t.Errorf("the sequence continues at %d, but %d was already issued", reply.Sequence.Next, w.top)
	}
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	last, err := w.connect(ctx, "last")
	if err != nil {
		w.t.Fatal(err)
	}
	defer last.Close()
	if err := last.Do(ctx, "e2e/last", func(_ context.Context, l *client.Lock) error {
		if top := slices.Max(slices.Collect(maps.Keys(w.fences))); l.Fence() <= top {
			w.t.Errorf("new fence %d is not above the earlier fence %d", l.Fence(), top)
		}
		return nil
	}); err != nil {
		w.t.Error(err)
	}
	w.agree()
}

// agree waits until all nodes have the same applied index.
func (c *cluster) agree() {
	c.t.Helper()
	testenv.Eventually(c.t, "all nodes to reach the same applied index", func() bool {
		applied := map[uint64]bool{}
		for _, nd := range c.Members {
			st, err := queryStatus(nd)
			if err != nil {
				return false
			}
			applied[st.AppliedIndex] = true
		}
		return len(applied) == 1
	})
}

// change is one operation on the cluster under load, from its start until recovery.
type change struct {
	what     string
	from, to time.Time
}

// do runs and records a change, then lets the clients work briefly.
func (w *workload) do(what string, f func()) {
	w.t.Helper()
	from := time.Now()
	f()
	w.changes = append(w.changes, change{what, from, time.Now()})
	pause(w.t.Context(), 300*time.Millisecond)
}

// longestPause returns the longest gap between grants that overlaps the given interval.
func (w *workload) longestPause(from, to time.Time) (longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := from
	for _, g := range append(w.served, grant{at: w.over}) {
		if g.at.After(from) {
			longest = max(longest, g.at.Sub(last))
		}
		if last = g.at; last.After(to) {
			break
		}
	}
	return longest
}

// reportPauses logs the outages by kind of change and fails if one exceeds limit.
func (w *workload) reportPauses(limit time.Duration) {
	w.t.Helper()
	pauses := map[string][]time.Duration{}
	for _, ch := range w.changes {
		pauses[ch.what] = append(pauses[ch.what], w.longestPause(ch.from, ch.to))
	}
	for _, what := range slices.Sorted(maps.Keys(pauses)) {
		all := slices.Sorted(slices.Values(pauses[what]))
		longest := all[len(all)-1]
		w.t.Logf("%3d × %s: median outage %v, longest %v", len(all), what, all[len(all)/2].Round(time.Millisecond), longest.Round(time.Millisecond))
		if longest > limit {
			w.t.Errorf("%s: outage exceeds the limit of %v", what, limit)
		}
	}
	if len(w.changes) == 0 {
		w.t.Error("no changes were made to the cluster")
	}
}

// history records the client operations on one kind of primitive.
type history struct {
	*models.History
	w *workload
}

func (w *workload) history(m models.Model) *history { return &history{models.NewHistory(m), w} }

// holding is a client's hold, such as a *client.Lock or a *client.LockSet.
type holding interface {
	Valid() error
	Unlock(context.Context) error
}

// recordGrant records a grant and checks that its fencing tokens are unique. It returns a time at
// which the hold certainly existed.
func (h *history) recordGrant(instance string, client int, op models.Op, call int64) (sure int64) {
	ret := h.Now()
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	for _, hold := range op.Holds {
		if other, twice := h.w.fences[hold.Fence]; twice {
			h.w.t.Errorf("fence %d was issued for both %s and %s", hold.Fence, other, instance)
		}
		h.w.fences[hold.Fence] = instance
	}
	op.Kind = models.Acquire
	h.Add(instance, client, op, call, ret)
	return ret
}

// release releases a hold that certainly existed at time sure. A confirmed release is recorded with
// its interval; otherwise the hold may end at any time after it was last known to exist.
func (h *history) release(ctx context.Context, instance string, client int, l holding, sure int64, end models.Kind, holds ...models.Hold) {
	call := h.Now()
	err := l.Valid()
	if err == nil {
		sure, err = call, l.Unlock(ctx)
	}
	if err != nil {
		h.w.fail("release", err)
		h.ended(instance, client, sure, holds)
		return
	}
	ret := h.Now()
	for _, hold := range holds {
		h.Add(instance, client, models.Op{Kind: end, Holds: []models.Hold{hold}}, call, ret)
	}
}

// ended records holds that were lost or whose release has an unknown outcome.
func (h *history) ended(instance string, client int, sure int64, holds []models.Hold) {
	for _, hold := range holds {
		h.Add(instance, client, models.Op{Kind: models.Release, Holds: []models.Hold{hold}, Maybe: true}, sure, models.Never)
	}
}

// read performs a linearizable read of a lock and records its holders.
func (h *history) read(ctx context.Context, c *client.Client, instance, name string, id int) {
	call := h.Now()
	info, err := c.LockInfo(ctx, name)
	if err != nil {
		return // a partitioned node may not respond
	}
	op := models.Op{Kind: models.Read, Name: name}
	for _, held := range info.Holders {
		op.Holds = append(op.Holds, models.Hold{Name: name, Fence: held.Fence, Shared: held.Mode == client.Shared, Count: held.Count})
	}
	slices.SortFunc(op.Holds, func(a, b models.Hold) int { return cmp.Compare(a.Fence, b.Fence) })
	h.Add(instance, id, op, call, h.Now())
}

// check runs porcupine on the history and fails the test unless it is proven linearizable.
func (h *history) check() (operations int) {
	h.w.t.Helper()
	v := h.Check(5*time.Minute, ".")
	if !v.OK() {
		h.w.t.Errorf("%s: not proven linearizable", v.Primitive)
	}
	h.w.t.Log(strings.TrimSpace(v.String()))
	return v.Operations
}
