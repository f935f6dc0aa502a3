package raft

import (
	"time"

	"github.com/coordd/coordd/pkg/raft/tracker"
)

// applyBacklog tracks the entries that were returned in Output.Apply but not yet reported with
// ApplyDone.
type applyBacklog struct {
	inflight tracker.Inflight
	// waitingBytes is the size of the committed in-memory entries that have not been output yet.
	waitingBytes int
	// fetched holds entries that were read from disk for applying.
	fetched  []Entry
	fetching bool
	// pausedUntil delays the retry after a fetch that returned no usable entries.
	pausedUntil time.Duration
}

// full reports whether the backlog, including entries not yet output, has reached maxBytes (rule
// 12).
func (a *applyBacklog) full(maxBytes int) bool { return a.inflight.Bytes()+a.waitingBytes >= maxBytes }

// nextApply returns the next contiguous run of committed entries, up to the backlog limit.
func (c *Core) nextApply() []Entry {
	lo, commit := c.log.applying+1, c.log.commit
	room := c.cfg.MaxApplyBytes - c.applies.inflight.Bytes()
	if lo > commit || room <= 0 {
		return nil
	}
	var es []Entry
	var bytes int
	if lo >= c.log.tailFirst {
		if es, bytes = c.log.slice(lo, commit+1, room); bytes > room && c.applies.inflight.Len() > 0 {
			return nil // the first entry alone exceeds the limit
		}
		c.applies.waitingBytes -= bytes
	} else if len(c.applies.fetched) > 0 {
		es = c.applies.fetched
		c.applies.fetched = nil
		for i := range es {
			bytes += es[i].Size()
		}
	} else {
		if !c.applies.fetching && c.now >= c.applies.pausedUntil {
			c.applies.fetching = true
			c.fetches = append(c.fetches, FetchRequest{To: c.id, Lo: lo, Hi: min(c.log.tailFirst, c.log.commit+1),
				MaxBytes: min(room, c.cfg.MaxInflightBytes)})
		}
		return nil
	}
	if len(es) == 0 {
		return nil
	}
	c.log.applying = es[len(es)-1].Index
	c.applies.inflight.Add(c.log.applying, bytes)
	return es
}

func (c *Core) fetchedToApply(lo uint64, es []Entry) {
	if !c.applies.fetching || lo != c.log.applying+1 {
		c.Stats.StaleFetches++
		return
	}
	c.applies.fetching = false
	if len(es) == 0 || es[len(es)-1].Index > c.log.commit || !c.matchesLog(lo, es) {
		c.applies.pausedUntil = c.now + c.cfg.heartbeatPeriod()
		return
	}
	c.applies.fetched = es
}

// ApplyDone reports that all entries up to and including index have been applied.
func (c *Core) ApplyDone(index uint64) {
	index = min(index, c.log.applying)
	if index <= c.log.applied {
		return
	}
	c.log.applied = index
	c.applies.inflight.FreeTo(index)
	c.trimTail()
	c.valid()
}
