package explorer

import (
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

const (
	maxHosts      = 5
	scheduleSteps = 3000
)

// Result describes one run.
type Result struct {
	// Events counts what happened, by name.
	Events map[string]int
	// Err is the first violation, or nil.
	Err error
}

// Run explores the schedule of one seed. If trace is not nil, Run writes each event to it.
func Run(seed uint64, trace io.Writer) Result {
	w := newWorld(seed, trace)
	err := w.catch(func() {
		w.startHosts()
		w.runSchedule()
		if w.heal() {
			w.runDrill()
		}
	})
	return Result{Events: w.events, Err: err}
}

// world is the state of one run.
type world struct {
	seed   uint64
	rand   *rand.Rand
	trace  io.Writer
	step   int
	events map[string]int

	founders    []raft.Member // the static member list
	checkQuorum bool
	smallLimits bool
	// boundedDrift keeps the clocks within the drift bound, which leases require. Otherwise each
	// clock jumps on its own.
	boundedDrift bool
	// volatile lets a new leader or configuration change the partition at once.
	volatile bool

	now     time.Duration // true time
	hosts   []*host
	network []raft.Message
	damaged bool // a disk has lost data
	history
}

func newWorld(seed uint64, trace io.Writer) *world {
	w := &world{seed: seed, rand: rand.New(rand.NewPCG(seed, 0)), trace: trace, events: map[string]int{}}
	w.checkQuorum = w.oneIn(2)
	w.smallLimits = w.oneIn(3)
	w.boundedDrift = w.oneIn(2)
	w.volatile = w.oneIn(2)
	for i := range pick(w, 1, 2, 3, 3, 3, 3, 3, 4, 4, 5, 5) {
		w.founders = append(w.founders, raft.Member{ID: raft.MemberID(i + 1)})
	}
	w.history = newHistory(w.founders)
	return w
}

// startHosts starts the founders, and up to two hosts that the operator may add.
func (w *world) startHosts() {
	explicitBootstrap := w.oneIn(5)
	for i := range min(maxHosts, len(w.founders)+w.rand.IntN(3)) {
		h := &host{id: raft.MemberID(i + 1), clockRate: pick(w, 1, raft.DefaultDriftBound)}
		h.disk = w.newDisk(byte(h.id))
		if explicitBootstrap && i <= len(w.founders)/2 {
			h.disk.hard.Vote = h.id // like node.Bootstrap, which stores a vote in term 0
			h.disk.voted = true
		}
		w.hosts = append(w.hosts, h)
	}
	for _, h := range w.hosts {
		w.start(h)
	}
}

func (w *world) host(id raft.MemberID) *host { return w.hosts[id-1] }

func (w *world) anyHost() *host { return pick(w, w.hosts...) }

func (w *world) oneIn(n int) bool { return w.rand.IntN(n) == 0 }

func pick[T any](w *world, choices ...T) T { return choices[w.rand.IntN(len(choices))] }

// advance lets true time pass on every clock.
func (w *world) advance(d time.Duration) {
	w.now += d
	for _, h := range w.hosts {
		h.now += time.Duration(float64(d) * h.clockRate)
	}
}

// violation is the panic value of a failed check.
type violation string

func failf(format string, args ...any) { panic(violation(fmt.Sprintf(format, args...))) }

// catch returns the violation or panic that ends run, or nil.
func (w *world) catch(run func()) (err error) {
	defer func() {
		switch failure := recover().(type) {
		case nil:
		case violation:
			err = fmt.Errorf("seed %d at step %d: %s%s", w.seed, w.step, failure, w.describeHosts())
		default:
			err = fmt.Errorf("seed %d at step %d: panic: %v\n%s", w.seed, w.step, failure, debug.Stack())
		}
	}()
	run()
	return nil
}
