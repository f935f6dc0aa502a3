package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
)

// majorityTime is how long a healthy quorum has to elect a leader and commit while one member stays
// faulty.
const majorityTime = 5 * time.Second

// lastingFaults are the faults that persist on that one member.
var lastingFaults = []struct {
	name  string
	begin func(w *world, n *node)
}{
	{"one node stays crashed", func(w *world, n *node) { n.stop() }},
	{"one node stays frozen", func(w *world, n *node) { n.freeze() }},
	{"one node stays partitioned", func(w *world, n *node) {
		for i := range w.net.routes {
			w.net.routes[i][n.id].cuts++
			w.net.routes[n.id][i].cuts++
		}
	}},
	{"one node stays unable to receive", func(w *world, n *node) {
		for i := range w.net.routes {
			w.net.routes[i][n.id].cuts++
		}
	}},
	{"one node stays slow", func(w *world, n *node) { w.slowPeer(n, 400*time.Millisecond) }},
	{"one disk stays stalled", func(w *world, n *node) {
		n.disk.stalled = true
		n.suspendCampaigns(0) // as the daemon does
	}},
}

// liveWithout heals all members but one, gives that member a lasting fault, and checks that the
// others elect a leader and commit. It does nothing if no member is expendable.
func (w *world) liveWithout(until time.Duration) {
	rnd := newStream(w.opt.Seed, "majority", 0)
	var bad *node
	for i, first := 0, rnd.intn(len(w.nodes)); i < len(w.nodes) && bad == nil; i++ {
		if n := w.nodes[(first+i)%len(w.nodes)]; memberOf(&w.oracle.active().conf, n.id).ID != 0 && w.mayLose(n) {
			bad = n
		}
	}
	if bad == nil {
		return
	}
	ill := lastingFaults[rnd.intn(len(lastingFaults))]
	if ill.name == "one node stays unable to receive" && !w.checkQuorum {
		// Without check-quorum, a leader that receives nothing never steps down.
		ill = lastingFaults[0]
	}
	w.note("all faults end except on node %d: %s", bad.id, ill.name)
	w.healAll()
	ill.begin(w, bad)
	bad.held = true
	w.keepProposing(until)
	w.runUntil(until)
	if !w.commits() { // a slow leader may have just been deposed
		until += majorityTime / 2
		w.keepProposing(until)
		w.runUntil(until)
	}
	if w.commits() {
		w.operated(ill.name)
		bad.held = false
		return
	}
	w.fail("no leader commits %v after everything healed except node %d (%s); %s", majorityTime, bad.id, ill.name, w.describe())
}

// commits reports whether a leader has recently acknowledged a proposal.
func (w *world) commits() bool {
	return slices.ContainsFunc(w.nodes, func(n *node) bool {
		return n.awake() && n.soft.Role == raft.Leader && n.ackedSince(w.now-majorityTime/2)
	})
}

// keepProposing makes leaders propose until the given time. At the long pace, clients may otherwise
// be idle.
func (w *world) keepProposing(until time.Duration) {
	if w.now >= until {
		return
	}
	w.after(200*time.Millisecond, func() { w.keepProposing(until) })
	for _, n := range w.nodes {
		if n.awake() && n.soft.Role == raft.Leader {
			n.propose(1)
		}
	}
}

// heal clears all faults of a node.
func (n *node) heal() {
	n.held = false
	n.upgrade()
	n.resumeCampaigns()
	n.disk.slow, n.disk.failing = 0, false
	n.thaw()
	n.lag = 0
	n.setWallRight()
	n.setRate(n.drawRate(&n.rnd))
	if n.core != nil && n.timeout != n.w.timeout {
		n.stop() // complete the rolling change of election timeouts
	}
	n.start()
}

// heal permanently ends all faults. From then on, operators only replace lost members.
func (w *world) heal() {
	w.note("all faults end")
	w.healAll()
	w.repair()
	w.openAgain()
}

// healAll clears all current faults.
func (w *world) healAll() {
	w.faulty = false
	w.net.calm()
	for _, n := range w.nodes {
		n.heal()
	}
	w.healClients()
}

// repair replaces members whose directory is lost or differs from the recorded incarnation.
func (w *world) repair() {
	if w.calm {
		return
	}
	w.after(100*time.Millisecond, w.repair)
	l := w.leader()
	if l == nil {
		return
	}
	conf, _ := l.core.Config()
	for _, m := range conf.Members {
		n := w.byID[m.ID]
		if n == nil || n.gone || n.openErr != nil || n.incarnation == m.Former {
			n = w.newNode(m.ID, nil)
		}
		n.start()
		if m.Incarnation.IsZero() || m.Incarnation == n.incarnation {
			continue
		}
		if next, err := conf.Replaced(m.ID, ""); err == nil {
			w.proposeConf(l, next, "replace a lost member")
		}
		return
	}
}

// beginQuietPhase starts the phase in which no node may campaign, including removed members that
// are still running.
func (w *world) beginQuietPhase() {
	w.note("the quiet phase begins")
	w.calm = true
	l := w.leader()
	if l == nil {
		w.fail("no leader %v after everything healed; %s", w.opt.Heal-quiet, w.describe())
	}
	w.calmTerm, w.calmFrom = l.soft.Term, w.now
	w.misreport(l) // wrong reports must not end the term
	w.stampInQuietPhase()
}

// stampInQuietPhase makes clients request timestamps. If the cluster rejects the leader's correct
// clock, an operator accepts it.
func (w *world) stampInQuietPhase() {
	if w.idle || w.rolling {
		return
	}
	w.after(200*time.Millisecond, w.stampInQuietPhase)
	if w.seen.ids.clockRejected {
		w.seen.ids.clockRejected = false
		w.sendFrom(w.clients[0], "accept a clock", replicated.Command{Kind: replicated.KindWorkerAcceptClock,
			Body: &replicated.AcceptClock{Clock: wallBegin + int64(w.now)}})
	}
	w.clients[len(w.clients)-1].requestTimestamps(1)
}

// checkServing ends the liveness phase. It verifies that the leader is stable, operator actions
// have completed, every member has caught up, and the log contains all acknowledged entries.
func (w *world) checkServing() {
	l := w.leader()
	switch {
	case l == nil:
		w.fail("no leader %v after everything healed; %s", w.opt.Heal, w.describe())
	case l.soft.Term != w.calmTerm:
		w.fail("a new leader was elected in the quiet phase: term %d after %d; %s", l.soft.Term, w.calmTerm, w.describe())
	case !l.ackedSince(w.calmFrom):
		w.fail("leader %d acknowledged nothing in the quiet phase; %s", l.id, w.describe())
	case w.seen.ids.stampedAt <= w.calmFrom && !w.rolling:
		w.fail("no client received a timestamp in the quiet phase; %s", w.describe())
	case l.inEffect().index > l.soft.Commit:
		w.fail("the configuration at %d is never committed; %s", l.inEffect().index, w.describe())
	}
	for _, m := range l.conf().Members {
		n := w.byID[m.ID]
		switch {
		case n == nil || n.core == nil:
			w.fail("member %d is not running; %s", m.ID, w.describe())
		case m.Incarnation != n.incarnation:
			w.fail("member %d is recorded with a different incarnation; %s", m.ID, w.describe())
		case m.Promote:
			w.fail("learner %d is never promoted; %s", m.ID, w.describe())
		case n.machine.applied+200 < l.machine.applied:
			w.fail("node %d never catches up: its applied index is %d, the leader's %d; %s", n.id, n.machine.applied, l.machine.applied, w.describe())
		case n.soft.Recovering || n.soft.Blank || n.soft.Removed:
			w.fail("member %d is still recovering, uninitialized or removed; %s", m.ID, w.describe())
		}
	}
	w.upgrade.checkSettled(l)
	w.checkDatagrams()
	w.oracle.checkAcked(w)
	w.checkClients()
}

func (w *world) describe() string {
	var b strings.Builder
	fmt.Fprintf(&b, "committed %s ", describe(&w.oracle.active().conf))
	for _, n := range w.nodes {
		fmt.Fprintf(&b, "\n[node %d up %v %s term %d leader %d base %d commit %d last %d applied %d recovering %v uninitialized %v removed %v conf %d %s] ",
			n.id, n.core != nil, n.soft.Role, n.soft.Term, n.soft.Leader, n.log.base, n.soft.Commit, n.soft.Last, n.machine.applied,
			n.soft.Recovering, n.soft.Blank, n.soft.Removed, n.inEffect().index, describe(n.conf()))
	}
	return b.String()
}

// Timing of the final phase of a run, after all faults have healed.
const (
	idleTime   = 2 * time.Second // clients finish pending requests and send no new ones
	silentTime = 3 * time.Second // no clients; only the leader's ticks advance time
	overdue    = time.Second     // maximum delay of an expiry
)

// fallSilent ends a run. First, clients stop sending new requests, and each must be aware of, or be
// releasing, everything that its session holds. Then all clients crash, and everything that is due
// must expire without any client proposals.
func (w *world) fallSilent() {
	w.note("clients stop sending new requests")
	w.idle = true
	if w.readers {
		w.readEverywhere()
	}
	began := w.now
	w.runUntil(began + idleTime)
	w.seen.knownToHolders(began)
	w.note("all clients die")
	w.silent = true
	for _, c := range w.clients {
		c.crash()
	}
	w.runUntil(w.now + silentTime)
	w.seen.endedInTime()
}

// knownToHolders checks that no lock is blocked by a hold that its client is unaware of. A
// keepalive sent during the idle phase gives the client complete information.
func (o *observer) knownToHolders(since time.Duration) {
	for _, l := range o.locks {
		for i := range l.holds {
			h := &l.holds[i]
			c := o.w.clientOf(h.of.key.session)
			// With a max-hold, the client drops the hold early.
			if h.delayed || c == nil || c.down || c.paused || h.of.maxHold > 0 {
				continue
			}
			s := c.session
			if s.core.Generation != o.sessions[s.id].generation || s.keepaliveSentAt <= c.instantAt(since).Mono || s.open > 0 {
				continue
			}
			own := 0
			for _, m := range s.holds() {
				if m.Fence == h.fence {
					own++
				}
			}
			waits := slices.ContainsFunc(s.tickets(), func(t *ticket) bool { return t.Seq == h.of.key.seq })
			switch {
			case own == 0 && !waits:
				o.w.fail("%s is held by session %d under fence %d, but client %d is unaware of it", l.name, s.id, h.fence, c.number)
			case own > 0 && own != int(*o.fences[h.fence].inside()):
				o.w.fail("client %d has entered %s %d times; the service counts %d (fence %d)", c.number, l.name, own, *o.fences[h.fence].inside(), h.fence)
			}
		}
	}
}

// endedInTime checks that the leader's ticks alone expired everything that was due.
func (o *observer) endedInTime() {
	w, l := o.w, o.w.leader()
	if l == nil || l.soft.Role != raft.Leader || l.leadership == nil || !l.leadership.serving {
		w.fail("the healthy cluster has no serving leader; %s", w.describe())
	}
	now, _ := l.core.ClusterTime(l.clock())
	late := func(at int64) bool { return at != 0 && at < now-int64(overdue) }
	for _, s := range o.live {
		if late(s.deadline) {
			w.fail("session %d should have expired at %v but is alive at %v", s.id, time.Duration(s.deadline), time.Duration(now))
		}
	}
	for _, l := range o.locks {
		for i := range l.holds {
			if h := &l.holds[i]; h.delayed && late(h.until) || !h.delayed && late(h.of.ends()) {
				w.fail("hold %d of %s should have ended at %v or %v but exists at %v", h.fence, l.name, time.Duration(h.until), time.Duration(h.of.ends()), time.Duration(now))
			}
		}
		for _, a := range l.queue {
			if late(a.until) {
				w.fail("the wait of session %d for %s should have ended at %v but continues at %v", a.key.session, l.name, time.Duration(a.until), time.Duration(now))
			}
		}
	}
	for _, m := range o.seenGates {
		for _, a := range m.waiting {
			if late(a.until) {
				w.fail("the wait of session %d at %s should have ended at %v but continues at %v", a.key.session, m.name, time.Duration(a.until), time.Duration(now))
			}
		}
	}
	for _, k := range o.marks {
		if late(k.until) {
			w.fail("the mark of %v should have expired at %v but exists at %v", k.job, time.Duration(k.until), time.Duration(now))
		}
	}
	w.operated("state expired by ticks alone")
}
