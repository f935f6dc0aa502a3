package explorer

import "github.com/coordd/coordd/pkg/raft"

// A run damages at most one disk.

// loseTail removes the end of a log. The hard state and the snapshot survive.
func (w *world) loseTail(h *host) {
	d := h.disk
	end := d.log.last().mark()
	var keep uint64
	if d.snapshot != nil {
		keep = d.snapshot.Index
	}
	if w.damaged || end.Last <= keep {
		return
	}
	keep += w.rand.Uint64N(end.Last - keep)
	w.damaged = true
	d.lost = &end
	d.voted = d.hard.Vote != 0 // the lost entries may have superseded an earlier vote
	d.log = d.log.upTo(keep)
	d.hard.Commit = min(d.hard.Commit, keep)
	w.count(h, "lost entries")
	w.start(h)
}

// wipe restarts a host with a new data directory. It waits for a commit by several founders,
// because a cluster that has lost all of its logs bootstraps again.
func (w *world) wipe(h *host) {
	if w.damaged || len(w.founders) < 2 || w.committed.last().Index == 0 {
		return
	}
	w.damaged = true
	h.disk = w.newDisk(10 + byte(h.id))
	h.disk.replacement = true
	w.count(h, "wipe")
	w.start(h)
}

// wiped reports whether the member's recorded data directory no longer exists.
func (w *world) wiped(m raft.Member) bool {
	return !m.Incarnation.IsZero() && m.Incarnation != w.host(m.ID).disk.incarnation
}
