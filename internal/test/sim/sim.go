package sim

import (
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// Options configures a run. Zero fields take their defaults.
type Options struct {
	Seed  uint64
	Pace  Pace          // event density; default Storm
	Nodes int           // bootstrap members; default 3
	For   time.Duration // virtual time with faults; default 20 s, or 1 h at the Long pace
	Heal  time.Duration // virtual time without faults, for recovery; default 10 s
	// Keep reports whether a decision is executed. If nil, all are.
	Keep func(Decision) bool
	// History, if not nil, checks each window of the lock histories. An error is a violation.
	History func(Window) error
	// Trace, if not nil, receives a readable line for every event.
	Trace func(string)

	// planted is called for every fault. The shrinker's test uses it to make a run fail.
	planted func(w *world, kind string)
	// unproven makes any node serve any read from its applied state and disables the observer's
	// staleness checks. It is used to test the history checker.
	unproven bool
	// scrapeShards, if not nil, receives the scrapes of a run that checks the states of shards.
	scrapeShards func(shardScrape)
}

// Report summarizes the coverage of a run.
type Report struct {
	Seed      uint64
	Events    int
	Virtual   time.Duration
	Proposals int
	Acked     int
	Reads     int
	Leaders   int            // terms that had a leader
	Entries   int            // committed
	Faults    map[string]int // by kind
	Ops       map[string]int // operations and their outcomes, by kind
	ClientOps int            // completed client operations
	Sealed    int            // messages delivered in datagrams
	Datagrams int            // datagrams sent
	Windows   int            // history windows checked
	WindowOps int            // operations in those windows
	Counting  time.Duration  // part of Virtual with enough activity; see leastOps
	Decided   [chains]uint64 // decisions, by chain
	Hash      uint64         // digest of every event of the run
}

// Violation describes a violated invariant.
type Violation struct {
	Seed uint64
	At   time.Duration
	What string
	args string // test arguments that reproduce it
}

// Error describes the violation and how to reproduce it.
func (v *Violation) Error() string {
	return fmt.Sprintf("seed %d at %v: %s\nreplay: %s", v.Seed, v.At, v.What, command(v.args))
}

// command returns the command line that replays a run.
func command(args string) string {
	return "go test ./internal/test/sim -run '^TestSeeds$' -v -args " + args + " -sim.trace"
}

// args returns the test arguments that reproduce this run with all its decisions.
func (opt *Options) args() string {
	return fmt.Sprintf("-sim.seed=%d -sim.seeds=1 -sim.pace=%s -sim.nodes=%d -sim.for=%v", opt.Seed, opt.Pace.Name, opt.Nodes, opt.For)
}

// Timing of a run.
const (
	electionMin = 150 * time.Millisecond // minimum election timeout; a fault may double it
	electionMax = 2 * electionMin
	// quiet is the length of the phase in which all repairs must be complete and no node may
	// campaign.
	quiet = 2 * time.Second
)

// Pace sets the event density of a run.
type Pace struct {
	Name                     string
	Disturb, Operate, Client time.Duration // approximate interval between two actions
}

var (
	// Storm packs faults and operations densely into a run of seconds.
	Storm = Pace{"storm", 400 * time.Millisecond, 250 * time.Millisecond, 12 * time.Millisecond}
	// Long resembles an hour in an unlucky real cluster: a few faults and tens of client operations
	// per minute.
	Long = Pace{"long", 10 * time.Second, 40 * time.Second, 1500 * time.Millisecond}
)

// Cluster size limits.
const (
	maxID      = 9 // highest member ID that operators assign
	maxMembers = 7
)

// world is the state of one run.
type world struct {
	opt     Options
	act     *stream           // stream of the current decision
	decided [chains]uint64    // decisions so far, by chain
	born    [maxID + 1]uint64 // directories created so far, by member ID
	kinds   swarm
	// Configuration of the cores.
	drift       float64       // maximum drift of each clock from true time
	driftBound  float64       // maximum rate ratio between two clocks
	timeout     time.Duration // minimum election timeout for nodes that start now
	checkQuorum bool
	capacity    capacity
	// wildClocks lets clocks exceed the drift bound, so leases guarantee nothing.
	wildClocks  bool
	now         time.Duration
	queue       eventQueue
	seq         uint64
	static      []raft.Member      // bootstrap members
	nodes       []*node            // all nodes that run or may restart, including non-members, by ID
	byID        [maxID + 1]*node   // nil if the ID is unused
	items       map[position]*item // stored entries
	link        []byte             // scratch buffer for hashing an entry
	lostLogs    [maxID + 1][]held  // logs of directories that are gone
	net         network
	udp         datagrams
	disconnects disconnects
	// messageBytes is the maximum size of an append. One message in reconnect is preceded by a
	// reconnect.
	messageBytes, reconnect int
	oracle                  *oracle
	bus                     bus
	clients                 []*client
	holders                 []*holder // only in gray runs
	seen                    *observer
	http                    *httpWorld // nil without HTTP callers
	// clientDrift is the drift that clients allow for. timely is true if no clock exceeds it.
	clientDrift float64
	timely      bool
	lateWrites  int
	parties     uint64 // barrier size
	jobs        bool   // clients run one-time jobs
	schedules   bool   // clients run scheduled jobs
	readers     bool   // clients read from any node
	shortLeases bool   // workers start with short rectangles and return unused time
	useLockTake bool   // clients open sessions with lock.take
	restored    []*restored
	domain      uint16              // highest domain of a restored cluster
	rolling     bool                // members start at an older command version and are upgraded one by one
	gated       bool                // nodes run different releases, and leaders apply the version gate
	versions    map[position]uint32 // command version of each entry, if gated
	upgrade     *upgradeRun         // nil unless an operator upgrades the cluster
	report      Report
	minute      minute
	hash        fnv
	faulty      bool // faults are enabled
	// calm is set in the quiet phase, when no node may campaign. The leader of calmTerm must stay
	// in office from calmFrom on.
	calm     bool
	calmTerm uint64
	calmFrom time.Duration
	idle     bool // clients send no new requests
	silent   bool // all clients are dead
}

// withDefaults fills in the zero fields.
func (opt Options) withDefaults() Options {
	if opt.Nodes == 0 || opt.Nodes < 3 && isGraySeed(opt.Seed) {
		opt.Nodes = 3
	}
	if opt.Pace == (Pace{}) {
		opt.Pace = Storm
	}
	if opt.For == 0 {
		if opt.For = 20 * time.Second; opt.Pace == Long {
			opt.For = time.Hour
		}
	}
	if opt.Heal == 0 {
		opt.Heal = 10 * time.Second
	}
	return opt
}

// Run simulates one seed. A non-nil error is a *Violation.
func Run(opt Options) (rep Report, err error) {
	opt = opt.withDefaults()
	begin := newStream(opt.Seed, "begin", 0)
	w := &world{opt: opt, items: map[position]*item{}, act: &begin, hash: fnvBegin, faulty: true,
		report: Report{Seed: opt.Seed, Faults: map[string]int{}, Ops: map[string]int{}}}
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *Violation:
			err = p
		default:
			// Treat a panic, such as a failed assertion in the core, as a violation.
			err = &Violation{opt.Seed, w.now, fmt.Sprintf("panic: %v\n%s", p, stack()), opt.args()}
		}
		w.report.Virtual, w.report.Hash, w.report.Leaders = w.now, uint64(w.hash), len(w.oracle.leaders)
		w.report.Entries = len(w.oracle.committed)
		w.report.Decided = w.decided
		rep = w.report
	}()
	if isShardSeed(opt.Seed) {
		runShardGroup(w)
		return w.report, nil
	}
	if isShardStateSeed(opt.Seed) {
		runShardStates(w)
		return w.report, nil
	}
	w.build()
	if isGraySeed(opt.Seed) {
		w.runGrayFailures()
		return w.report, nil
	}
	if isMajoritySeed(opt.Seed) {
		if !w.bootstrapMajority() {
			return w.report, nil
		}
		opt.For += w.now
	}
	if isQuotaSeed(opt.Seed) {
		w.startQuotaChanges()
	}
	w.after(opt.Pace.Client, w.propose)
	w.after(opt.Pace.Disturb, w.disturb)
	w.after(opt.Pace.Operate, w.operate)
	w.runUntil(opt.For)
	w.liveWithout(opt.For + majorityTime)
	healed := w.now
	w.heal()
	w.runUntil(healed + opt.Heal - quiet)
	w.beginQuietPhase()
	w.keepProposing(healed + opt.Heal - electionMax)
	w.runUntil(healed + opt.Heal)
	w.checkServing()
	w.tally(w.now)
	w.fallSilent()
	return w.report, nil
}

// runUntil runs all events up to the given virtual time.
func (w *world) runUntil(end time.Duration) {
	for len(w.queue) > 0 && w.queue[0].at <= end {
		e := w.queue.pop()
		for e.at >= w.minute.began+time.Minute {
			w.tally(w.minute.began + time.Minute)
		}
		w.now = e.at
		w.report.Events++
		e.run()
	}
	w.now = end
}

// after runs f after d of virtual time.
func (w *world) after(d time.Duration, f func()) {
	w.seq++
	w.queue.push(event{w.now + d, w.seq, f})
}

// note adds a line to the run's hash and to the trace.
func (w *world) note(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	w.hash = w.hash.line(w.now, line)
	w.show("%s", line)
}

// show adds a line to the trace only.
func (w *world) show(format string, args ...any) {
	if w.opt.Trace != nil {
		w.opt.Trace(fmt.Sprintf("%12v %s", w.now, fmt.Sprintf(format, args...)))
	}
}

func (w *world) fail(format string, args ...any) {
	panic(&Violation{w.opt.Seed, w.now, fmt.Sprintf(format, args...), w.opt.args()})
}

// build creates the initial, uninitialized nodes and starts them at slightly different times.
func (w *world) build() {
	for i := range w.opt.Nodes {
		w.static = append(w.static, raft.Member{ID: raft.MemberID(i + 1), Name: fmt.Sprintf("n%d", i+1), Address: fmt.Sprintf("sim:%d", i+1)})
	}
	w.oracle = newOracle(w.static)
	w.net.begin(w.opt.Seed)
	w.net.calm()
	w.chooseNetwork()
	w.chooseDisconnects()
	w.kinds = w.chooseFaults()
	w.configure()
	w.serve()
	for i := range w.static {
		n := w.newNode(w.static[i].ID, w.static)
		w.after(w.between(0, 200*time.Millisecond), n.start)
	}
}

// configure picks the cores' configuration. The drift bound is derived from the simulated drift.
func (w *world) configure() {
	rnd := newStream(w.opt.Seed, "configuration", 0)
	w.drift = []float64{0, 0.02, 0.045, 0.1, 0.2}[rnd.intn(5)]
	w.driftBound = (1+w.drift)/(1-w.drift) + 0.001
	w.timeout = electionMin
	w.capacity = smallCapacity
	w.checkQuorum = !rnd.chance(8)
	w.wildClocks = rnd.chance(5)
	if isGraySeed(w.opt.Seed) {
		w.configureGray()
	}
}

// leader returns the leader with the highest term, or nil.
func (w *world) leader() (best *node) {
	for _, n := range w.nodes {
		if n.awake() && n.soft.Role == raft.Leader && (best == nil || n.soft.Term > best.soft.Term) {
			best = n
		}
	}
	return best
}

// anyNode returns a random node.
func (w *world) anyNode() *node { return w.nodes[w.act.intn(len(w.nodes))] }
