package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	core "github.com/coordd/coordd/internal/protocol/session"
)

// Names of the primitives that clients use.
var (
	lockNames     = []string{"lock/0", "lock/1", "lock/2"}
	poolNames     = []string{"pool/0"} // semaphores
	electionNames = []string{"election/0"}
	barrierNames  = []string{"barrier/0"}
	latchNames    = []string{"latch/0"}
	allLocks      = slices.Concat(lockNames, poolNames, electionNames)
)

const (
	poolLimit   = 3
	otherLimit  = 4 // conflicting limit that clients occasionally request
	mostTickets = 3 // maximum concurrent waits and holds per session
)

func lockName(k int) string { return lockNames[k] }
func isElection(name string) bool {
	return strings.HasPrefix(name, "election/")
}

// drawWait picks a random wait timeout.
func (w *world) drawWait() (wait int64, what string) {
	switch w.act.intn(4) {
	case 0:
		return 0, "try-lock"
	case 1:
		return int64(w.between(10*time.Millisecond, 3*time.Second)), "acquire with max-hold"
	}
	return replicated.NoWaitLimit, "acquire"
}

// startWait makes a session send a random request that may have to wait.
func (w *world) startWait(s *clientSession) {
	if w.rolling && !w.chance(8) { // a command that older members support
		wait, what := w.drawWait()
		name := lockName(w.act.intn(len(lockNames)))
		s.requestTicket(what, replicated.Command{Kind: replicated.KindLockAcquire, Name: name,
			Body: &replicated.Acquire{Mode: replicated.Exclusive, Wait: wait}}, name)
		return
	}
	switch k := w.act.intn(20); {
	case k < 7:
		w.lock(s, replicated.Exclusive)
	case k < 10:
		w.lock(s, replicated.Shared)
	case k < 13:
		w.permits(s)
	case k < 15:
		w.acquireAll(s)
	case k < 17:
		w.campaign(s)
	case k < 18:
		w.reenter(s)
	case k < 19:
		w.barrier(s)
	default:
		w.latch(s)
	}
}

// ends picks a random lock-delay and max-hold. Both are usually zero.
func (w *world) ends(s *clientSession) (delay, maxHold int64) {
	if w.chance(3) {
		delay = int64(w.between(10*time.Millisecond, s.ttl/2))
	}
	if w.chance(4) {
		maxHold = int64(w.between(50*time.Millisecond, 2*s.ttl))
	}
	return delay, maxHold
}

// holding returns the fencing tokens that a client declares as held, usually all of them.
func (w *world) holding(s *clientSession) (fences []uint64) {
	for _, h := range s.holds() {
		if !w.chance(4) {
			fences = append(fences, h.Fence)
		}
	}
	return fences
}

func (w *world) lock(s *clientSession, mode replicated.Mode) {
	w.lockNamed(s, mode, lockName(w.act.intn(len(lockNames))))
}

func (w *world) lockNamed(s *clientSession, mode replicated.Mode, name string) {
	wait, what := w.drawWait()
	if mode == replicated.Shared {
		what = "acquire shared"
	}
	delay, maxHold := w.ends(s)
	s.requestTicket(what, replicated.Command{Kind: replicated.KindLockAcquire, Name: name,
		Body: &replicated.Acquire{Mode: mode, Wait: wait, Delay: delay, MaxHold: maxHold, Holding: w.holding(s)}}, name)
}

// permits requests permits of a semaphore.
func (w *world) permits(s *clientSession) {
	name := poolNames[w.act.intn(len(poolNames))]
	limit := uint64(poolLimit)
	if w.chance(15) {
		limit = otherLimit
	}
	wait, _ := w.drawWait()
	delay, maxHold := w.ends(s)
	s.requestTicket("acquire permits", replicated.Command{Kind: replicated.KindLockAcquire, Name: name, Body: &replicated.Acquire{Mode: replicated.Semaphore,
		Wait: wait, Delay: delay, MaxHold: maxHold, Count: uint64(1 + w.act.intn(poolLimit)), Limit: limit}}, name)
}

// acquireAll requests several locks atomically.
func (w *world) acquireAll(s *clientSession) {
	names := slices.Clone(lockNames)
	first := w.act.intn(len(names))
	names[0], names[first] = names[first], names[0]
	names = names[:2+w.act.intn(2)]
	wait, _ := w.drawWait()
	delay, maxHold := w.ends(s)
	s.requestTicket("acquire multiple locks", replicated.Command{Kind: replicated.KindLockAcquireAll,
		Body: &replicated.AcquireAll{Names: names, Acquire: replicated.Acquire{Wait: wait, Delay: delay, MaxHold: maxHold, Holding: w.holding(s)}}}, names...)
}

// campaign campaigns in an election, or requests a handover if the session is already queued.
func (w *world) campaign(s *clientSession) {
	name := electionNames[w.act.intn(len(electionNames))]
	if slices.ContainsFunc(s.tickets(), func(t *ticket) bool { return t.Name == name && t.State == core.Queued }) {
		if fence := w.seen.holderOf(name); fence != 0 {
			s.execute("request a handover", replicated.Command{Kind: replicated.KindLockHandOver, Namespace: namespace, Name: name,
				Body: &replicated.HandOver{Fence: fence}}, func(*replicated.Reply) {})
		}
		return
	}
	wait, _ := w.drawWait()
	s.c.proclaimed++
	s.requestTicket("campaign", replicated.Command{Kind: replicated.KindLockAcquire, Name: name,
		Body: &replicated.Acquire{Mode: replicated.Exclusive, Wait: wait, Value: s.c.value()}}, name)
}

// value returns a unique election value.
func (c *client) value() []byte { return fmt.Appendf(nil, "%d of client %d", c.proclaimed, c.number) }

// reenter re-enters a lock that the session holds, or acquires one if it holds none.
func (w *world) reenter(s *clientSession) {
	all := s.holds()
	i := slices.IndexFunc(all, func(h *hold) bool { return slices.Contains(lockNames, h.Name) })
	if i < 0 {
		w.lock(s, replicated.Exclusive)
		return
	}
	h := all[i]
	mode := h.mode
	if w.chance(4) {
		mode = replicated.Exclusive // an upgrade if the hold is shared
	}
	s.requestTicket("reentrant acquire", replicated.Command{Kind: replicated.KindLockAcquire, Name: h.Name,
		Body: &replicated.Acquire{Mode: mode, Wait: replicated.NoWaitLimit, Reentrant: !w.chance(4), Holding: []uint64{h.Fence}}}, h.Name)
}

func (w *world) barrier(s *clientSession) {
	parties := w.parties
	if w.chance(12) {
		parties++
	}
	s.atBarrier(parties, w.between(100*time.Millisecond, 3*time.Second))
}

func (s *clientSession) atBarrier(parties uint64, wait time.Duration) {
	name := barrierNames[s.c.rnd.intn(len(barrierNames))]
	s.requestTicket("wait at a barrier", replicated.Command{Kind: replicated.KindBarrierWait, Name: name,
		Body: &replicated.BarrierWait{Parties: parties, Wait: int64(wait)}}, name)
}

// latch sets a latch, counts it down or waits for it.
func (w *world) latch(s *clientSession) {
	switch w.act.intn(6) {
	case 0:
		s.setLatch(uint64(w.act.intn(4)))
	case 1, 2, 3:
		s.countDown(uint64(w.act.intn(3)))
	default:
		s.atLatch(w.between(100*time.Millisecond, 3*time.Second))
	}
}

func (s *clientSession) setLatch(count uint64) {
	s.execute("set a latch", replicated.Command{Kind: replicated.KindLatchSet, Namespace: namespace, Name: latchNames[0],
		Body: &replicated.LatchSet{Count: count}}, func(*replicated.Reply) {})
}

func (s *clientSession) countDown(n uint64) {
	s.execute("count down", replicated.Command{Kind: replicated.KindLatchCountDown, Namespace: namespace, Name: latchNames[0],
		Body: &replicated.LatchCountDown{N: n}}, func(*replicated.Reply) {})
}

func (s *clientSession) atLatch(wait time.Duration) {
	s.requestTicket("wait at a latch", replicated.Command{Kind: replicated.KindLatchWait, Name: latchNames[0],
		Body: &replicated.LatchWait{Wait: int64(wait)}}, latchNames[0])
}
