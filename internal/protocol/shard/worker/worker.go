package worker

import (
	"slices"
	"sort"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

// retrySpacing prevents a busy loop when requests fail immediately.
const retrySpacing = 100 * time.Millisecond

// quotaRetry is how often a worker retries a session or a rejoin that exceeded a quota.
const quotaRetry = 5 * time.Second

// Config holds a worker's settings.
type Config struct {
	Group    shard.Group
	Count    int
	Name     string
	Metadata map[string]string // the user's metadata for the Member lock
	Cap      int               // 0 means unlimited
	Drain    time.Duration     // how long a call may take to return during a planned handover
	Linger   time.Duration     // how long the slot outlasts a shutdown
	Grace    time.Duration     // how long a call may take to return after losing its lock
}

// Worker is the state of a worker from its start to its exit.
type Worker struct {
	cfg     Config
	now     time.Duration
	actions []Action
	lastID  ID
	timers  []timer // in order of expiry

	current   *membership // nil before the first step
	abandoned map[ID]int  // shards of the abandoned calls that have not returned
	histories []history   // by shard
	exitCause error       // once set, the current membership is the last one
	exited    bool
	muted     bool

	countAgreed  bool // the group has accepted the count before
	admitted     bool // the checks for a crash loop are complete
	wasActive    bool // the worker has occupied a slot before
	warnedRecord bool
	absence      absence
}

type timer struct {
	at   time.Duration
	fire func()
}

// New returns a worker that starts to join at its first step.
func New(cfg Config) *Worker {
	return &Worker{cfg: cfg, abandoned: map[ID]int{}, histories: make([]history, cfg.Count)}
}

// Step handles an input and the timers that are due. now is a monotonic time.
func (w *Worker) Step(now time.Duration, in Input) []Action {
	w.now = now
	w.actions = nil
	if w.current == nil {
		w.startMembership(0)
	}
	w.handle(in)
	for len(w.timers) > 0 && w.timers[0].at <= now {
		due := w.timers[0]
		w.timers = w.timers[1:]
		due.fire()
	}
	w.current.closeIfDrained()
	return w.actions
}

// Deadline returns the time at which the worker needs a Tick. ok is false if no timer is set.
func (w *Worker) Deadline() (at time.Duration, ok bool) {
	if len(w.timers) == 0 {
		return 0, false
	}
	return w.timers[0].at, true
}

func (w *Worker) handle(in Input) {
	m := w.current
	if returned, ok := in.(Returned); ok {
		m.handleReturn(returned)
	}
	if w.exited {
		return
	}
	switch in := in.(type) {
	case Result:
		m.handleResult(in)
	case Lost:
		m.handleLoss(in)
	case Signaled:
		m.handleSignal(in)
	case Shutdown:
		m.shutDown(in.Cause)
	}
}

func (w *Worker) emit(a Action) { w.actions = append(w.actions, a) }

func (w *Worker) warn(message string, args ...any) { w.log(Routine, message, args...) }

func (w *Worker) log(severity Severity, message string, args ...any) {
	w.emit(Warn{Message: message, Args: args, Severity: severity})
}

// setTimer calls fire after d. The end of a membership removes all timers.
func (w *Worker) setTimer(d time.Duration, fire func()) {
	at := w.now + d
	i := sort.Search(len(w.timers), func(i int) bool { return w.timers[i].at > at })
	w.timers = slices.Insert(w.timers, i, timer{at, fire})
}

// doubled doubles first n times, up to limit.
func doubled(first time.Duration, n int, limit time.Duration) time.Duration {
	return min(first<<min(n, 16), limit)
}
