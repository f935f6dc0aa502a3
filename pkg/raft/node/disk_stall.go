package node

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
)

// diskWatch detects a stalled disk from the age of the oldest unfinished append (rule 13). A leader
// with a stalled disk keeps sending heartbeats, so no other member campaigns, even though the
// leader cannot complete any work that needs its disk. A full disk is handled the same way, because
// the append stays unfinished until space is available.
type diskWatch struct {
	limit   time.Duration
	pending []pendingWrite // in seq order

	checkedAt time.Duration // when watchDisk last ran
	// End of the grace period after a process pause; no stall is reported until then.
	graceUntil time.Duration
	full       bool // the appender is waiting for disk space

	stalled        bool
	stalledOnSpace bool          // the stall is caused by a full disk
	stepDownAt     time.Duration // when the leader steps down if the transfer fails
	steppedDown    bool
	probing        bool
	probeAt        time.Duration
}

type pendingWrite struct {
	seq uint64
	at  time.Duration // when the batch was passed to the appender
}

func (d *diskWatch) submitted(b *raft.AppendBatch, now time.Duration) {
	if b.MustWrite {
		d.pending = append(d.pending, pendingWrite{b.Seq, now})
	}
}

func (d *diskWatch) finished(seq uint64) {
	i := 0
	for i < len(d.pending) && d.pending[i].seq <= seq {
		i++
	}
	d.pending = d.pending[:copy(d.pending, d.pending[i:])]
}

// overdue reports whether the oldest unfinished append has exceeded the limit.
func (d *diskWatch) overdue(now time.Duration) bool {
	return len(d.pending) > 0 && now-d.pending[0].at >= d.limit
}

// next returns the time at which the loop must wake up for the disk watch, if any.
func (d *diskWatch) next() (time.Duration, bool) {
	switch {
	case d.stalled && !d.steppedDown:
		return d.stepDownAt, true
	case !d.stalled && len(d.pending) > 0:
		// Check at half the stall limit, so that a gap longer than the limit indicates a process
		// pause.
		return min(max(d.pending[0].at+d.limit, d.graceUntil), d.checkedAt+d.limit/2), true
	}
	return 0, false
}

// tick records a check. If the time since the last check reaches the limit, tick assumes that the
// process, including the appender, was paused or starved of CPU. The age of an append then does not
// indicate a slow disk, so the appender gets a short grace period.
func (d *diskWatch) tick(now time.Duration) {
	if now-d.checkedAt >= d.limit {
		d.graceUntil = now + d.limit/8
	}
	d.checkedAt = now
}

// feedWritten reports completed writes to the core, and clears a stall when a probe write completes
// without stalling.
func (l *loop) feedWritten(ws []written) {
	d := &l.disk
	for _, w := range ws {
		now := l.n.clock.now()
		if w.full != nil {
			d.full = true
			l.n.cfg.Logger.Error("disk is full; writes and acknowledgements are paused until space is available",
				"error", w.full)
			continue
		}
		if d.full { // reports arrive in write order
			d.full = false
			l.n.cfg.Logger.Info("disk space is available again")
		}
		if w.seq > 0 {
			d.finished(w.seq)
			l.core.AppendDone(w.seq, w.term, w.last, now)
		}
		if !w.probed {
			continue
		}
		d.probing = false
		if elapsed := now - d.probeAt; elapsed < d.limit && !d.overdue(now) {
			d.stalled = false
			l.core.SetStandby(l.standby, now)
			if !d.stalledOnSpace {
				l.n.cfg.Logger.Info("disk recovered from stall", "probe", elapsed)
			}
			l.n.cfg.Observer.DiskStalled(false)
			l.refreshed = -statusPeriod
		}
	}
}

// setStandby overrides the standby setting that this member was started with.
func (l *loop) setStandby(on bool, now time.Duration) {
	l.standby = on
	if !l.disk.stalled {
		l.core.SetStandby(on, now)
	}
}

// transferIfStandby transfers leadership if the configuration makes this member a standby. The
// committed and the latest configuration must agree, because a new leader may not yet know that its
// predecessor committed the latest configuration. If no member can take over, this member remains
// leader and retries later.
func (l *loop) transferIfStandby(now time.Duration) {
	if l.soft.Role != raft.Leader || now < l.transferAt {
		return
	}
	committed, _ := l.active.Member(l.n.cfg.ID)
	newest, _ := l.config.Member(l.n.cfg.ID)
	if !committed.Standby || !newest.Standby {
		return
	}
	l.transferAt = now + 2*l.n.cfg.ElectionTimeoutMax
	if err := l.core.TransferLeadership(0, now); err != nil {
		l.n.cfg.Logger.Warn("leadership transfer failed; standby member remains leader", "error", err)
	}
	notify(l.n.in.ready)
}

// watchDisk handles a stalled disk. A leader starts a leader transfer, and steps down if the
// transfer does not finish within one election timeout. The member does not campaign until a probe
// write completes without stalling.
func (l *loop) watchDisk(now time.Duration) {
	d := &l.disk
	d.tick(now)
	if !d.stalled && d.overdue(now) && now >= d.graceUntil {
		d.stalled = true
		d.steppedDown = false
		d.stepDownAt = now + l.n.cfg.ElectionTimeoutMax
		d.stalledOnSpace = d.full
		if !d.full {
			l.n.cfg.Logger.Error("disk stalled", "age", now-d.pending[0].at, "limit", d.limit)
		}
		l.n.cfg.Observer.DiskStalled(true)
		l.core.SetStandby(true, now)
		if err := l.core.TransferLeadership(0, now); err != nil {
			l.core.StepDown(now) // No transfer target exists. StepDown is a no-op on a follower.
		}
		l.refreshed = -statusPeriod
	}
	if !d.stalled {
		return
	}
	if !d.steppedDown && now >= d.stepDownAt {
		d.steppedDown = true
		l.core.StepDown(now)
	}
	if !d.probing && !d.overdue(now) {
		d.probing = true
		d.probeAt = now
		l.n.append.queue.push(pipeline.Item{Probe: true})
	}
}
