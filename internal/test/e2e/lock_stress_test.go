//go:build e2e

package e2e

import (
	"context"
	"flag"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

var flagHammer = flag.Duration("e2e.hammer", 5*time.Second, "duration of the lock stress test")

const (
	hammerProcesses  = 3
	hammerGoroutines = 4 // per process and lock
	// oneWriter is what a writer adds to rwInside. A reader adds 1.
	oneWriter = 1 << 16
)

// sharedCounters is memory shared by all processes. Its non-atomic fields are protected only by the
// locks under test.
type sharedCounters struct {
	started atomic.Int64 // processes that are running

	mutexInside, mutexLocks atomic.Int64
	mutexCount              int64 // deliberately not atomic: correct only under mutual exclusion

	rwInside, reads, writes atomic.Int64 // rwInside counts 1 per reader and oneWriter per writer
	mostReads               atomic.Int64 // maximum concurrent readers
	rwCount, rwAgain        int64        // not atomic; rwAgain is written slightly later
}

// testHammer makes three processes with several goroutines each lock and unlock as fast as
// possible, using one lock as a sync.Mutex and one as a sync.RWMutex. The leader is killed midway.
// A writer must always be alone, and no increment of a non-atomic counter may be lost.
func testHammer(t *testing.T, c *cluster) {
	path := filepath.Join(t.TempDir(), "ground")
	g, err := share[sharedCounters](path)
	if err != nil {
		t.Fatal(err)
	}
	var children []*child
	for range hammerProcesses {
		children = append(children, startChild(t, c, task{Role: "hammer", Name: "hammer", File: path, Millis: int(flagHammer.Milliseconds())}))
	}
	testenv.Eventually(t, "all processes to start", func() bool { return g.started.Load() == hammerProcesses })
	pause(t.Context(), *flagHammer/2)
	t.Logf("killed the leader midway; new leader after %v", c.changeLeader(true))
	for _, p := range children {
		p.finish(t)
	}
	t.Logf("%d processes × %d goroutines: %d mutex locks; %d writes and %d reads, at most %d concurrent readers", hammerProcesses, hammerGoroutines,
		g.mutexLocks.Load(), g.writes.Load(), g.reads.Load(), g.mostReads.Load())
	if g.mutexCount != g.mutexLocks.Load() || g.rwCount != g.writes.Load() || g.rwAgain != g.writes.Load() {
		t.Errorf("increments were lost: the non-atomic counters are %d, %d and %d", g.mutexCount, g.rwCount, g.rwAgain)
	}
	if g.mostReads.Load() < 2 || g.writes.Load() == 0 {
		t.Error("got no concurrent readers or no writes")
	}
	if n, m := g.mutexInside.Load(), g.rwInside.Load(); n != 0 || m != 0 {
		t.Errorf("%d and %d holders remain", n, m)
	}
}

// hammer is the main function of each process.
func (k task) hammer(t *testing.T) {
	g, err := share[sharedCounters](k.File)
	if err != nil {
		t.Fatal(err)
	}
	c, err := k.connectApp(context.Background(), client.WithTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	mutex, rw := c.Locker(k.Name+"/mutex"), c.RWLocker(k.Name+"/rw")
	if err := c.Do(context.Background(), k.Name+"/start", func(context.Context, *client.Lock) error { return nil }); err != nil {
		t.Fatal(err) // opens the session before the timer starts
	}
	g.started.Add(1)
	end := time.Now().Add(time.Duration(k.Millis) * time.Millisecond)
	var wg sync.WaitGroup
	for i := range hammerGoroutines {
		wg.Go(func() {
			n := 0
			for ; time.Now().Before(end); n++ {
				g.mutex(t, mutex)
			}
			if n == 0 {
				t.Error("a goroutine never acquired the mutex")
			}
		})
		wg.Go(func() {
			for n := i; time.Now().Before(end); n++ {
				g.rwMutex(t, rw, n)
			}
		})
	}
	wg.Wait()
}

// mutex runs one critical section under the mutex.
func (g *sharedCounters) mutex(t *testing.T, m sync.Locker) {
	m.Lock()
	defer m.Unlock()
	if n := g.mutexInside.Add(1); n != 1 {
		t.Errorf("mutex: %d concurrent holders", n)
	}
	g.mutexCount = slowlyAfter(g.mutexCount) + 1
	g.mutexLocks.Add(1)
	g.mutexInside.Add(-1)
}

// rwMutex runs one critical section under the read/write lock. Most are reads, and some use a
// try-lock.
func (g *sharedCounters) rwMutex(t *testing.T, rw *client.RWLocker, turn int) {
	lock, try, unlock, inside := rw.RLock, rw.TryRLock, rw.RUnlock, g.read
	if turn%4 == 0 {
		lock, try, unlock, inside = rw.Lock, rw.TryLock, rw.Unlock, g.write
	}
	if turn%7 != 3 {
		lock()
	} else if !try() {
		return
	}
	inside(t)
	unlock()
}

func (g *sharedCounters) write(t *testing.T) {
	if n := g.rwInside.Add(oneWriter); n != oneWriter {
		t.Errorf("a writer entered with %d writers and %d readers inside", n/oneWriter, n%oneWriter)
	}
	g.rwCount = slowlyAfter(g.rwCount) + 1
	g.rwAgain = slowlyAfter(g.rwAgain) + 1
	g.writes.Add(1)
	g.rwInside.Add(-oneWriter)
}

func (g *sharedCounters) read(t *testing.T) {
	n := g.rwInside.Add(1)
	if n >= oneWriter {
		t.Errorf("a reader overlapped with %d writers", n/oneWriter)
	}
	raise(&g.mostReads, n%oneWriter)
	if a, b := slowlyAfter(g.rwCount), g.rwAgain; a != b {
		t.Errorf("a reader saw a partial write: %d and %d", a, b)
	}
	g.reads.Add(1)
	g.rwInside.Add(-1)
}

// slowlyAfter returns n after a short sleep, to widen the race window.
func slowlyAfter(n int64) int64 {
	time.Sleep(100 * time.Microsecond)
	return n
}
