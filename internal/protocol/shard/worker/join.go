package worker

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

const (
	// joinPoll is how often a joining worker checks on a worker that blocks the join.
	joinPoll = 250 * time.Millisecond
	// countPoll is how often a worker retries a count that the group has not accepted.
	countPoll = 2 * time.Second
)

// join proposes the count, acquires the worker's name, checks the older members, and requests a slot.
func (m *membership) join() {
	m.open(0, func(session ID) {
		m.memberSession = session
		m.tasks.sessions = []*taskSession{{id: session}}
		m.proposeCount(OK)
	})
}

// proposeCount sends the first report. A worker whose count is not accepted holds neither an entry
// nor a lock, so that the workers with the recorded count can return.
func (m *membership) proposeCount(previous Code) {
	m.sendReport(func(r Result) {
		switch {
		case r.Code == Mismatch && !m.countAgreed:
			m.exit(r.Err)
		case r.Code == Mismatch || r.Code == Reserved:
			if r.Code != previous {
				m.log(Blocked, "shard group has another count; waiting", "error", r.Err)
			}
			m.after(countPoll, func() { m.proposeCount(r.Code) })
		case r.Code == Transient && previous != Transient:
			// Only one retry, because an external NATS server may not route reports at all.
			m.after(retrySpacing, func() { m.proposeCount(r.Code) })
		default:
			m.record.enabled = true
			m.acquireName()
		}
	})
}

func (m *membership) acquireName() {
	metadata := map[string]string{}
	maps.Copy(metadata, m.cfg.Metadata)
	metadata[shard.CountKey] = strconv.Itoa(m.cfg.Count)
	name := m.cfg.Group.Name(shard.Member, m.cfg.Name)
	m.acquire(Acquire{Session: m.memberSession, Name: name, Metadata: metadata}, func(r Result) {
		if m.proceed(r) {
			m.memberLock = r.ID
			m.memberFence = r.Fence
			m.agreeOnCount()
		}
	})
	m.pollPredecessor(predecessor{})
}

// predecessor is another holder of the worker's name.
type predecessor struct {
	fence uint64
	// Each new leader may extend a session, but by at most one TTL in total. Only a renewal can move
	// the holder's expiry past latestExpiry.
	latestExpiry time.Duration
}

// pollPredecessor checks whether the holder of the worker's name renews its session.
func (m *membership) pollPredecessor(p predecessor) {
	check := func(members []Holder) {
		// A list can overtake the response that grants the name to this worker.
		i := slices.IndexFunc(members, func(h Holder) bool { return h.Worker == m.cfg.Name && h.Session != m.memberNumber })
		switch {
		case i < 0 || m.memberLock != 0 || members[i].Expires == 0:
			m.pollPredecessor(p)
		case members[i].Fence != p.fence:
			m.readPredecessorTTL(members[i])
		case members[i].Expires > p.latestExpiry:
			m.rejectDuplicate(members[i])
		default:
			m.pollPredecessor(p)
		}
	}
	m.after(joinPoll, func() {
		if m.memberLock == 0 {
			m.list(m.cfg.Group.Name(shard.Member, m.cfg.Name), check)
		}
	})
}

func (m *membership) readPredecessorTTL(h Holder) {
	id := m.expectCancelable(func(r Result) {
		if r.Code == Transient {
			m.pollPredecessor(predecessor{})
		} else if m.proceed(r) && m.memberLock == 0 {
			m.log(Blocked, "worker name is in use; waiting for its session to expire", "worker", m.cfg.Name)
			m.pollPredecessor(predecessor{h.Fence, h.Expires + r.TTL})
		}
	})
	m.emit(ReadTTL{ID: id, Holder: h})
}

// rejectDuplicate exits, unless the live holder of the worker's name may be leaving.
func (m *membership) rejectDuplicate(h Holder) {
	m.listSlots(func(slots []Holder) {
		m.refreshRecord(func(fresh bool) {
			var phase Phase
			for _, e := range m.record.entries {
				if fresh && e.Session == h.Session && !e.Crashed {
					phase = e.Phase
				}
			}
			// A lingering slot has its own session, and does not show whether its worker is leaving.
			hasSlot := slices.ContainsFunc(slots, func(slot Holder) bool { return slot.Session == h.Session })
			switch {
			case m.memberLock != 0:
			case phase == Leaving:
				m.pollPredecessor(predecessor{h.Fence, math.MaxInt64})
			case phase == 0 && !hasSlot:
				m.pollPredecessor(predecessor{h.Fence, h.Expires + reportInterval})
			default:
				m.exit(&Rejection{Locked, fmt.Sprintf(
					"worker name %q is in use by a running worker (session %d); give each worker a unique name",
					m.cfg.Name, h.Session)})
			}
		})
	})
}

// roster describes the group's members and slots.
type roster struct {
	slots  []Holder
	older  []Holder      // the members that joined before the worker, oldest first
	joined time.Duration // cluster time at which the worker joined
	crowd  int           // members without a slot
}

// readRoster lists the slots first, because few are occupied when a crowd begins to join.
func (m *membership) readRoster(next func(roster)) {
	m.listSlots(func(slots []Holder) {
		m.list(m.cfg.Group.Name(shard.Member, ""), func(members []Holder) {
			r := roster{slots: slots, crowd: max(0, len(members)-len(slots))}
			if i := slices.IndexFunc(members, func(h Holder) bool { return h.Fence == m.memberFence }); i >= 0 {
				r.joined = members[i].Since
			}
			r.older = slices.DeleteFunc(members, func(h Holder) bool {
				return h.Fence >= m.memberFence || shard.Count(h.Metadata) == 0
			})
			slices.SortFunc(r.older, func(a, b Holder) int { return cmp.Compare(a.Fence, b.Fence) })
			next(r)
		})
	})
}

// agreeOnCount continues once every older member has this worker's count. Of any two workers the
// younger one sees the older one, so two counts are never in use at the same time.
func (m *membership) agreeOnCount() {
	m.readRoster(func(r roster) {
		switch i := slices.IndexFunc(r.older, func(h Holder) bool { return shard.Count(h.Metadata) != m.cfg.Count }); {
		case i < 0:
			m.countAgreed = true
			m.warnOfFailedReport()
			m.search = newSearch(r)
			m.admit(r.slots)
		case i == 0:
			m.handleMismatch(r.older[0])
		default: // the member that disagrees is itself being rejected
			m.after(joinPoll, m.agreeOnCount)
		}
	})
}

func (m *membership) handleMismatch(oldest Holder) {
	err := CountMismatch(oldest.Worker, shard.Count(oldest.Metadata), m.cfg.Count)
	if !m.countAgreed {
		m.exit(err)
		return
	}
	// Wait without the Member lock, which would block the workers with the other count.
	m.rejoinAfterRejection(err, countPoll)
}

// CountMismatch returns the error for a count that differs from the count of a live worker.
func CountMismatch(worker string, used, requested int) *Rejection {
	return &Rejection{Mismatch, fmt.Sprintf(
		"worker %q uses %d shards, not %d; use that count, or stop all workers before changing it",
		worker, used, requested)}
}
