//go:build linux

package fencedb

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
)

// waitLeader returns the leader, and the start of the first round of polls that found it.
func (r *shardRun) waitLeader() (leader *testenv.Member, since time.Duration) {
	testenv.Eventually(r.t, "a leader", func() bool {
		since = machineTime()
		leader = natstest.Leader(r.cluster.Members)
		return leader != nil
	})
	return leader, since
}

// startStopped starts the nodes that are not running, and does not wait until they are ready.
func (r *shardRun) startStopped() {
	for _, m := range r.cluster.Members {
		ok(r.t, m.Launch())
	}
}

// workerProcess is a running or exited worker, and what it has reported.
type workerProcess struct {
	*testenv.Process
	name    string
	drained chan struct{} // closed after the last event

	mu        sync.Mutex
	sampled   time.Duration
	history   []*ownership
	owned     map[shardToken]*ownership
	committed map[shardToken]int
	rejected  map[shardToken]int
}

func startWorker(t *testing.T, j shardJob) *workerProcess {
	cmd := command(must(os.Executable()))
	cmd.Env = append(os.Environ(), "FENCEDB_SHARD_WORKER="+string(must(json.Marshal(j))))
	cmd.Args[0] = j.Name // appears in the default worker name, and in the output of a failed test
	r, out, err := os.Pipe()
	ok(t, err)
	defer out.Close()
	cmd.Stdout = out
	w := &workerProcess{Process: testenv.Start(t, cmd), name: j.Name, drained: make(chan struct{}),
		owned: map[shardToken]*ownership{}, committed: map[shardToken]int{}, rejected: map[shardToken]int{}}
	go func() {
		defer close(w.drained)
		defer r.Close()
		for events := json.NewDecoder(r); ; {
			var e shardEvent
			if events.Decode(&e) != nil {
				return
			}
			w.record(e)
		}
	}()
	return w
}

func (w *workerProcess) record(e shardEvent) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch id := (shardToken{e.Shard, e.Fence}); e.Kind {
	case eventOwned:
		w.owned[id] = &ownership{w.name, e.Shard, e.Fence, e.At, e.At}
		w.history = append(w.history, w.owned[id])
	case eventSample:
		w.sampled = e.At
		for _, o := range w.owned {
			o.to = e.At
		}
	case eventEnded:
		delete(w.owned, id)
	case eventCommitted:
		w.committed[id]++
	case eventRejected:
		w.rejected[id]++
	}
}

// shards returns the shards that the worker last reported as owned.
func (w *workerProcess) shards() []shardToken {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.owned))
}

// working is like shards, but fails unless the worker has been sampled after since, owns a shard,
// and has written to all its shards.
func (w *workerProcess) working(since time.Duration) ([]shardToken, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sampled < since || len(w.owned) == 0 {
		return nil, fmt.Errorf("%s owned %d shards at %v; want some at %v", w.name, len(w.owned), w.sampled, since)
	}
	for id := range w.owned {
		if w.committed[id] == 0 {
			return nil, fmt.Errorf("%s has not written to shard %d with token %d", w.name, id.shard, id.fence)
		}
	}
	return slices.Collect(maps.Keys(w.owned)), nil
}

// wasRejected fails unless the database has rejected a write with each of the tokens.
func (w *workerProcess) wasRejected(ids []shardToken) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		if w.rejected[id] == 0 {
			return fmt.Errorf("no write of %s to shard %d with token %d was rejected", w.name, id.shard, id.fence)
		}
	}
	return nil
}
