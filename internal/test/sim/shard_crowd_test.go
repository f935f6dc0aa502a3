package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

const (
	crowdSize = 150
	// crowdRequests bounds the slot attempts and lists of a worker that joins in a crowd.
	crowdRequests = 5
)

// inCrowdWorld runs a script in a world without faults, whose group has two shards for each worker.
func inCrowdWorld(t *testing.T, script func(*shardWorld)) {
	t.Helper()
	t.Parallel()
	defer func() {
		if violation := recover(); violation != nil {
			t.Fatal(violation)
		}
	}()
	opt := Options{Seed: FirstShardSeed}.withDefaults()
	act := newStream(opt.Seed, "begin", 0)
	w := newShardWorld(&world{opt: opt, act: &act, report: newReport()})
	w.ttl = 15 * time.Second
	w.count = 2 * crowdSize
	w.cluster.elect()
	script(w)
}

// addHosts returns n new hosts, which have not started.
func (w *shardWorld) addHosts(n int) []*shardHost {
	for range n {
		settings := shardSettings{named: true, count: w.count}
		w.hosts = append(w.hosts, &shardHost{name: fmt.Sprint("h", len(w.hosts)), shardSettings: settings})
	}
	return slices.Clone(w.hosts[len(w.hosts)-n:])
}

func checkCrowdRequests(t *testing.T, hosts []*shardHost, limit int) {
	t.Helper()
	requests := 0
	for _, h := range hosts {
		requests += h.current.requests
	}
	if want := limit * len(hosts); requests > want {
		t.Errorf("%d workers sent %d slot attempts and lists, want at most %d", len(hosts), requests, want)
	}
}

func checkLowestSlots(t *testing.T, w *shardWorld) {
	t.Helper()
	slots := slotNumbers(w.cluster.slots)
	if last := slots[len(slots)-1]; last != len(slots)-1 {
		t.Errorf("%d workers occupy slots up to %d, want no vacant slot in between", len(slots), last)
	}
}

func TestShardCrowdNeedsFewRequests(t *testing.T) {
	inCrowdWorld(t, func(w *shardWorld) {
		hosts := w.addHosts(crowdSize)
		w.launchHosts()
		w.awaitBalance(shardHandover)
		checkCrowdRequests(t, hosts, crowdRequests)
		checkLowestSlots(t, w)
		if w.starts != w.count {
			t.Errorf("the workers started %d calls, want %d", w.starts, w.count)
		}
	})
}

func TestShardCrowdFillsVacatedSlots(t *testing.T) {
	inCrowdWorld(t, func(w *shardWorld) {
		var stopped []*shardHost
		for i, h := range w.addHosts(crowdSize) {
			if i%2 == 0 {
				stopped = append(stopped, h)
			}
		}
		w.launchHosts()
		w.awaitBalance(shardHandover)
		w.stopHosts(stopped)
		w.awaitBalance(shardHandover)
		w.launchHosts()
		w.awaitBalance(shardHandover)
		checkCrowdRequests(t, stopped, crowdRequests)
		checkLowestSlots(t, w)
	})
}

// A draining worker is a member without a slot, like a worker that starts.
func TestShardCrowdLeavesNoSlotsForDrainingWorkers(t *testing.T) {
	inCrowdWorld(t, func(w *shardWorld) {
		draining := w.addHosts(30)
		for _, h := range draining {
			h.drain = time.Minute
		}
		w.launchHosts()
		w.awaitBalance(shardHandover)
		w.runUntil(w.now + 2*time.Second)
		for _, h := range draining {
			h.stop()
		}
		w.await(shardHandover, "vacant slots", func() bool { return len(w.cluster.slots) == 0 })
		hosts := w.addHosts(30)
		for _, h := range hosts {
			w.launch(h)
		}
		w.await(shardHandover, "a slot for each new worker", func() bool { return len(w.cluster.slots) == len(hosts) })
		checkLowestSlots(t, w)
	})
}

// Released workers try every slot, including those that are due to other workers.
func TestShardCrowdWithReleasedWorkersSettles(t *testing.T) {
	inCrowdWorld(t, func(w *shardWorld) {
		var current []*shardHost
		for i, h := range w.addHosts(crowdSize) {
			h.released = i%2 == 0
			if !h.released {
				current = append(current, h)
			}
		}
		w.launchHosts()
		w.awaitBalance(shardHandover)
		checkCrowdRequests(t, current, 3*crowdRequests)
		checkLowestSlots(t, w)
	})
}

func TestShardCrowdMutesSignals(t *testing.T) {
	inCrowdWorld(t, func(w *shardWorld) {
		w.addHosts(crowdSize)
		w.launchHosts()
		w.awaitBalance(shardHandover)
		w.runUntil(w.now + 5*time.Second)
		observer := w.hosts[0].current
		observer.signals = 0
		for _, h := range w.addHosts(2 * crowdSize) {
			w.launch(h)
			w.runUntil(w.now + 3*time.Millisecond)
		}
		w.awaitBalance(shardHandover)
		if observer.signals > crowdSize {
			t.Errorf("a worker received %d signals for %d joins, want at most half", observer.signals, 2*crowdSize)
		}

		// After the crowd, the workers must receive a single change again.
		w.runUntil(w.now + 5*time.Second)
		w.hosts[1].stop()
		w.awaitBalance(500 * time.Millisecond)
	})
}

// A pause of the process delays its list, as a backlog of the leader would.
func TestShardCrowdPausesAfterSlowLists(t *testing.T) {
	inCrowdWorld(t, func(w *shardWorld) {
		w.addHosts(crowdSize)
		w.launchHosts()
		w.awaitBalance(shardHandover)
		p := w.hosts[0].current
		for before := p.requests; p.requests == before; {
			w.runUntil(w.now + 100*time.Microsecond)
		}
		p.pause(5500 * time.Millisecond)
		before := p.requests
		w.maintain(15*time.Second, "no list after a slow one", func() bool { return p.requests == before })
		w.await(2*time.Second, "a list after the pause", func() bool { return p.requests > before })
		w.hosts[0].stop()
		w.awaitBalance(shardHandover)
	})
}
