//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/idgen"
)

const (
	// After the backup, each cluster generates restoredDraws UUIDs of each kind and acquires
	// restoredFences locks.
	restoredDraws, restoredFences = 100_000, 200
)

// TestEndToEndRestoreWhileOldClusterRuns restores a backup into a second cluster while the original
// keeps running, against the documented procedure. Both clusters issue fencing tokens and all IDs
// that contain the domain, and none may collide. The restored cluster must reject requests for IDs
// without a domain until the old cluster is stopped and an operator sets the floors. It must then
// continue above everything that the old cluster issued.
func TestEndToEndRestoreWhileOldClusterRuns(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	dir, bin := t.TempDir(), buildHashing(t)
	old := newCluster(t, bin, 3)
	old.start(old.Members...)
	a := newDomainless(ctx, t, old, "the old cluster")
	a.drawAll(ctx)
	a.drawWithDomain(ctx, 1000) // these ranges are in the backup

	file := filepath.Join(dir, "backup.snap")
	old.must(old.operate("snapshot", "save", file))
	var backup struct{ Domain uint16 }
	if err := json.Unmarshal(old.must(old.coordd("snapshot", "inspect", file, "-o", "json")), &backup); err != nil {
		t.Fatal(err)
	}
	a.later = true
	a.drawAll(ctx) // these are not in the backup

	restored := filepath.Join(dir, "restored")
	next := clusterIn(t, old.Profile, bin, restored)
	next.must(next.coordd("snapshot", "restore", file, "--name", "n1", "--cluster", next.Members[0].Flag("--cluster"), "--data-dir", restored, "--domain", fmt.Sprint(backup.Domain+1)))
	next.start(next.Members...)
	b := newDomainless(ctx, t, next, "the restored cluster")
	b.later = true
	drawConcurrently(ctx, t, a, b)
	b.expectAllRejected(ctx)
	next.Members[0].Kill()
	next.start(next.Members...)
	b = newDomainless(ctx, t, next, "the restored cluster after a kill")
	b.later = true
	b.expectAllRejected(ctx)

	a.close()
	marks := a.marks()
	for _, nd := range old.Members {
		nd.Terminate(t)
	}
	b.setFloors(marks)
	b.close()
	next.Members[0].Kill()
	next.start(next.Members...)
	b = newDomainless(ctx, t, next, "the restored cluster with its floors set")
	b.later = true
	b.drawAll(ctx)
	b.close()
	b.isAbove(a)

	// A member that joins the restored cluster has the same state.
	joiner := newClusterWith(t, old.Profile, bin, 2).Members[1]
	joiner.Set("--nats-routes", next.Members[0].Flag("--nats-routes"))
	next.Members = append(next.Members, joiner)
	next.join(joiner, false)
	next.expectReplicas("agrees", next.Members...)
}

// drawConcurrently generates IDs and fencing tokens on both clusters concurrently.
func drawConcurrently(ctx context.Context, t *testing.T, a, b *domainless) {
	t.Helper()
	var wg sync.WaitGroup
	for _, d := range []*domainless{a, b} {
		wg.Go(func() { d.drawWithDomain(ctx, restoredDraws) })
		wg.Go(func() { d.acquireLocks(ctx) })
	}
	wg.Wait()
	common, sameNumber := 0, 0
	for u := range a.uuids {
		if b.uuids[u] {
			common++
		}
	}
	for n := range a.v8 {
		if b.v8[n] {
			sameNumber++
		}
	}
	t.Logf("%d UUIDs of %s and %d of %s, %d in common; %d numbers of their sequence are in UUIDs of both", len(a.uuids), a.what, len(b.uuids), b.what, common, sameNumber)
	if common > 0 {
		t.Errorf("%d UUIDs came from both clusters", common)
	}
	if sameNumber == 0 {
		t.Error("the clusters' UUIDs share no number, so the test does not exercise the domain")
	}
	least, most := uint64(1<<63), uint64(0)
	for f := range b.fences {
		least = min(least, f)
		if a.fences[f] {
			t.Errorf("both clusters issued fence %d", f)
		}
	}
	for f := range a.fences {
		most = max(most, f)
	}
	t.Logf("fences: %d of %s, up to %d; %d of %s, from %d on", len(a.fences), a.what, most, len(b.fences), b.what, least)
	if least <= most {
		t.Errorf("the restored cluster issued fence %d, the old one %d", least, most)
	}
}

// domainless generates every kind of ID from one cluster, with and without a domain.
type domainless struct {
	t    *testing.T
	what string
	c    *cluster
	cl   *client.Client
	// later is set after the backup and enables a sequence that the backup does not contain.
	later bool

	mu     sync.Mutex
	uuids  map[idgen.UUID]bool
	v8     map[uint64]bool // numbers in UUIDv8 values
	fences map[uint64]bool

	numbers map[string][]int64 // by kind
	flakes  map[string]*client.Snowflake
}

func newDomainless(ctx context.Context, t *testing.T, c *cluster, what string) *domainless {
	t.Helper()
	cl, err := c.connectApp(ctx, client.WithTimeout(testenv.Timeout), client.WithOwner(what))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() }) // the client may be closed and its cluster gone
	return &domainless{t: t, what: what, c: c, cl: cl, uuids: map[idgen.UUID]bool{}, v8: map[uint64]bool{}, fences: map[uint64]bool{}, numbers: map[string][]int64{}, flakes: map[string]*client.Snowflake{}}
}

func (d *domainless) close() {
	if err := d.cl.Close(); err != nil {
		d.t.Errorf("%s: close: %v", d.what, err)
	}
}

// kinds returns a generator for each kind of ID without a domain.
func (d *domainless) kinds() map[string]func(context.Context) (int64, error) {
	sequence := func(name string, opts ...client.SequenceOption) func(context.Context) (int64, error) {
		return func(ctx context.Context) (int64, error) {
			q, err := d.cl.Sequence(ctx, name, opts...)
			if err != nil {
				return 0, err
			}
			return q.Next(ctx)
		}
	}
	kinds := map[string]func(context.Context) (int64, error){
		"numbers": sequence("numbers"),
		"strict":  sequence("strict", client.Strict()),
		"dense": func(ctx context.Context) (int64, error) {
			q, err := d.cl.DenseSequence(ctx, "dense")
			if err != nil {
				return 0, err
			}
			r, err := q.Reserve(ctx)
			if err != nil {
				return 0, err
			}
			d.fence(r.Fence())
			return r.Number(), r.Confirm(ctx)
		},
		"timestamps": d.cl.Timestamps().Next,
		"base62": func(context.Context) (int64, error) {
			out, err := d.c.coorddAs(d.c.Profile.App, "id", "next", "--format", "base62", "--nats-url", d.c.NATSURLs(), "--timeout", "60s")
			if err != nil {
				return 0, err
			}
			n, err := idgen.ParseBase62(string(out[:max(0, len(out)-1)]))
			return n.Number(), err
		},
	}
	kinds["snowflakes"] = d.flakesOf("default")
	if d.later {
		kinds["numbers of a sequence created after the backup"] = sequence("later")
		kinds["snowflakes of a pool created after the backup"] = d.flakesOf("later")
	}
	return kinds
}

// flakesOf returns a generator for a worker pool. The client leases one worker.
func (d *domainless) flakesOf(pool string) func(context.Context) (int64, error) {
	return func(ctx context.Context) (int64, error) {
		if d.flakes[pool] == nil {
			source, err := d.cl.Snowflake(ctx, pool)
			if err != nil {
				return 0, err
			}
			d.flakes[pool] = source
		}
		return d.flakes[pool].Next(ctx)
	}
}

// drawAll generates some IDs of each kind.
func (d *domainless) drawAll(ctx context.Context) {
	d.t.Helper()
	for kind, next := range d.kinds() {
		some := 200
		if kind == "base62" {
			some = 3 // each ID starts a process
		}
		for range some {
			n, err := next(ctx)
			if err != nil {
				d.t.Fatalf("%s: %s: %v", d.what, kind, err)
			}
			d.numbers[kind] = append(d.numbers[kind], n)
		}
	}
}

// expectAllRejected checks that no interface issues an ID without a domain, even from sequences
// that are not in the backup.
func (d *domainless) expectAllRejected(ctx context.Context) {
	d.t.Helper()
	for kind, next := range d.kinds() {
		n, err := next(ctx)
		if !isRestored(err) {
			d.t.Errorf("%s: %s: got %d, %v, want RESTORED", d.what, kind, n, err)
		}
	}
}

// isRestored reports whether err is a RESTORED error from the client or the CLI.
func isRestored(err error) bool {
	if e := (*client.Error)(nil); errors.As(err, &e) {
		return e.Code == coorddv1.CodeRestored
	}
	exit := (*exec.ExitError)(nil)
	return errors.As(err, &exit) && exit.ExitCode() == 1 && bytes.Contains(exit.Stderr, []byte(coorddv1.CodeRestored))
}

// drawWithDomain generates UUIDs of each kind.
func (d *domainless) drawWithDomain(ctx context.Context, n int) {
	sealer, err := idgen.NewSealer(idSealKey)
	if err != nil {
		d.t.Error(err)
		return
	}
	kinds := []func(context.Context) (idgen.UUID, error){d.cl.NewUUID, d.cl.NewUUIDv7, func(ctx context.Context) (idgen.UUID, error) { return d.cl.NewSealedUUIDv7(ctx, sealer) }}
	for i := range n * len(kinds) {
		u, err := kinds[i%len(kinds)](ctx)
		if err != nil {
			d.t.Errorf("%s: %v", d.what, err)
			return
		}
		d.mu.Lock()
		if d.uuids[u] {
			d.t.Errorf("%s issued %s twice", d.what, u)
		}
		d.uuids[u] = true
		if info, err := idgen.DecodeV8(u); err == nil {
			d.v8[info.Seq] = true
		}
		d.mu.Unlock()
	}
}

func (d *domainless) acquireLocks(ctx context.Context) {
	for i := range restoredFences {
		l, err := d.cl.Lock(ctx, fmt.Sprintf("restored/%d", i%10))
		if err != nil {
			d.t.Errorf("%s: %v", d.what, err)
			return
		}
		d.fence(l.Fence())
		if err := l.Unlock(ctx); err != nil {
			d.t.Errorf("%s: %v", d.what, err)
		}
	}
}

func (d *domainless) fence(f uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fences[f] {
		d.t.Errorf("%s issued fence %d twice", d.what, f)
	}
	d.fences[f] = true
}

// highWaterMarks are the values that an operator reads from the old cluster before stopping it.
type highWaterMarks struct {
	next  map[string]int64 // next number of each sequence
	floor int64            // highest floor of all pools, in Unix milliseconds
}

func (d *domainless) marks() highWaterMarks {
	marks := highWaterMarks{next: map[string]int64{}}
	for _, name := range []string{"numbers", "strict", "dense", "default", "later"} {
		var reply struct {
			Sequence struct {
				Next int64 `json:"next,string"`
			} `json:"sequence"`
		}
		if err := json.Unmarshal(d.c.must(d.c.operate("seq", "get", name, "-o", "json")), &reply); err != nil || reply.Sequence.Next == 0 {
			d.t.Fatalf("%s: %v", name, err)
		}
		marks.next[name] = reply.Sequence.Next
	}
	for _, name := range []string{"default", "later"} {
		floor, err := d.c.poolFloor(name)
		testenv.Must(d.t, err)
		marks.floor = max(marks.floor, floor)
	}
	return marks
}

// poolFloor returns the highest floor of a pool's workers, in Unix milliseconds.
func (c *cluster) poolFloor(name string) (floor int64, err error) {
	out, err := c.operate("worker", "get", name, "-o", "json")
	if err != nil {
		return 0, err
	}
	var reply struct {
		Pool struct {
			Slots []struct {
				Floor int64 `json:"floor,string"`
			} `json:"slots"`
		} `json:"pool"`
	}
	if err := json.Unmarshal(out, &reply); err != nil {
		return 0, fmt.Errorf("parse pool %s: %w", name, err)
	}
	if len(reply.Pool.Slots) == 0 {
		return 0, fmt.Errorf("worker get %s returned %s, want a pool with workers", name, out)
	}
	for _, s := range reply.Pool.Slots {
		floor = max(floor, s.Floor)
	}
	return floor, nil
}

// setFloors sets the values from which the restored cluster continues.
func (d *domainless) setFloors(marks highWaterMarks) {
	for name, next := range marks.next {
		d.c.must(d.c.operate("seq", "advance", name, "--to", strconv.FormatInt(next, 10)))
	}
	d.c.must(d.c.operate("worker", "accept-clock"))
	// A pool that is not in the backup starts at the same floor when it is created.
	d.c.must(d.c.operate("worker", "confirm", "default", "--floor", strconv.FormatInt(marks.floor, 10), "--old-cluster-stopped"))
}

// isAbove checks that all new IDs are above those that the old cluster issued.
func (d *domainless) isAbove(old *domainless) {
	d.t.Helper()
	for kind, given := range d.numbers {
		least, most := slices.Min(given), slices.Max(old.numbers[kind])
		d.t.Logf("%s: the old cluster issued up to %d, the restored cluster from %d", kind, most, least)
		if least <= most {
			d.t.Errorf("%s: the restored cluster issued %d, the old one %d", kind, least, most)
		}
	}
}
