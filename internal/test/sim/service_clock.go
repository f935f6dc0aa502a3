package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/idgen"
)

// moment returns the leader's cluster time and wall clock.
func (r *leadership) moment() idgen.Moment {
	now, _ := r.n.core.ClusterTime(r.n.clock())
	return idgen.Moment{Now: now, Wall: r.n.wall()}
}

// closeClockGap proposes AcceptClock if a quorum confirms a clock that is far ahead of the recorded
// one. It retries until the gap is closed.
func (r *leadership) closeClockGap(elected idgen.Moment) {
	n, w := r.n, r.n.w
	state := n.machine.service.Live()
	_, restored := state.Stamps()
	voters := n.conf().Voters()
	gap := policy.ClockGap{Recorded: state.Clock(), Restored: restored, Elected: elected, Now: r.moment(), Voters: len(voters)}
	if !gap.NeedsQuorum() {
		return
	}
	r.later(n.virtual(policy.ClockBackoff), func() { r.closeClockGap(elected) })
	if !gap.Confirmed(r.pollClocks()) {
		w.operated("clock not confirmed by a quorum")
		return
	}
	w.checkClockMajority(n)
	w.operated("clock confirmed by a quorum")
	accept := replicated.Command{Kind: replicated.KindWorkerAcceptClock, Body: &replicated.AcceptClock{Clock: gap.Now.Wall}}
	r.soon(func() { r.control(accept, func() {}) })
}

// pollClocks reads the voters' wall clocks over the peer network.
func (r *leadership) pollClocks() (walls []int64) {
	n, w := r.n, r.n.w
	for _, id := range n.conf().Voters() {
		if v := w.byID[id]; v == n || v != nil && v.awake() && !w.net.blocked(n.id, id) {
			walls = append(walls, v.wall())
		}
	}
	return walls
}

// watchClock hands over while a quorum's clocks agree with each other and not with the leader's.
func (r *leadership) watchClock(watch *policy.ClockWatch) {
	gap := policy.ClockGap{Now: r.moment(), Voters: len(r.n.conf().Voters())}
	delay := policy.ClockBackoff
	if watch.Due(gap.Now) {
		walls := r.pollClocks()
		if gap.Confirmed(walls) {
			watch.Confirm(gap.Now)
		} else if r.handOver("with a wrong clock", func(to *node) bool { return gap.Outvoted(to.wall(), walls) }) {
			delay = policy.ClockHandoverBackoff
		}
	}
	r.later(r.n.virtual(delay), func() { r.watchClock(watch) })
}

// checkClockMajority checks that most voters' wall clocks are within a minute of the leader's.
func (w *world) checkClockMajority(l *node) {
	voters := l.conf().Voters()
	near := 0
	for _, id := range voters {
		if v := w.byID[id]; v != nil && time.Duration(v.wall()-l.wall()).Abs() <= time.Minute {
			near++
		}
	}
	if 2*near <= len(voters) {
		w.fail("leader %d accepts its clock, which %d of %d voters share; want a majority", l.id, near, len(voters))
	}
}
