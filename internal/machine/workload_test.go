package machine

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/locks"
)

// workload generates realistic log entries: mostly valid requests, mixed with retries, late
// requests, unknown sessions, wrong fencing tokens, elections and time jumps. It inspects the
// machine to choose useful requests, so that few are rejected.
type workload struct {
	pick  func(n int) int // 0 ≤ result < n
	m     *Machine
	index uint64
	term  uint64
	// entry version: starts at a random value and eventually rises to the highest
	version uint32
	now     int64
	drift   int64              // offset of the leader's wall clock
	seq     map[uint64]uint64  // last seq used, by session
	old     []Command          // candidates for retries
	takes   map[string]Command // the latest take for each nonce
}

func newWorkload(m *Machine, pick func(int) int) *workload {
	return &workload{pick: pick, m: m, term: 1, version: uint32(1 + pick(version.V050)), now: 1, seq: map[uint64]uint64{}, takes: map[string]Command{}}
}

// randomPick picks from a seeded generator. bytesPick picks from a fuzzer's bytes, then always
// returns 0.
func randomPick(seed uint64) func(int) int {
	rnd := rand.New(rand.NewPCG(seed, 1))
	return rnd.IntN
}

func bytesPick(data []byte) func(int) int {
	return func(n int) int {
		if len(data) == 0 {
			return 0
		}
		v := int(data[0])
		data = data[1:]
		return v % n
	}
}

func (w *workload) name() string { return []string{"x", "y", "z", "orders/1"}[w.pick(4)] }

// someSession returns a random session ID, usually of a live session.
func (w *workload) someSession() (id uint64, s *session) {
	n := w.m.sessions.Len()
	if n == 0 || w.pick(40) == 0 {
		return uint64(w.pick(int(w.m.lastSession) + 3)), nil
	}
	id, s, _ = w.m.sessions.GetAt(w.pick(n))
	return id, s
}

// entry generates the next entry, with up to three commands.
func (w *workload) entry() Entry {
	w.index++
	if w.pick(20) == 0 {
		w.version = CommandVersion
	}
	switch w.pick(30) {
	case 0:
		w.now += int64(w.pick(20)) * int64(time.Second)
	case 1:
		w.term++
		w.elected()
		return Entry{Index: w.index, Term: w.term, Time: w.now, Wall: w.wall()}
	case 2:
		// Real entry times never decrease, but the machine does not rely on that.
		w.now -= int64(w.pick(100))
	default:
		w.now += int64(w.pick(300)) * int64(time.Millisecond)
	}
	var cs []Command
	for range w.pick(3) + 1 {
		cs = append(cs, w.command())
	}
	if !w.m.serving && w.pick(3) == 0 {
		cs = append(cs, Command{Kind: KindServing, Body: &Serving{ElectionTimeout: int64(300 * time.Millisecond)}})
	}
	data, err := EncodeCommandsAs(w.version, cs)
	if err != nil {
		panic(err)
	}
	return Entry{Index: w.index, Term: w.term, Time: w.now, Wall: w.wall(), Command: true, Data: data}
}

func (w *workload) command() Command {
	if len(w.old) > 0 && w.pick(8) == 0 {
		return w.old[w.pick(len(w.old))]
	}
	c := w.fresh()
	if len(w.old) < 64 {
		w.old = append(w.old, c)
	} else {
		w.old[w.pick(64)] = c
	}
	return c
}

func (w *workload) fresh() Command {
	if w.version >= jobsFormat && !w.m.jobs.enabled && w.pick(20) == 0 {
		return Command{Kind: KindEnableJobs}
	}
	if w.version >= version.V040 && w.pick(60) == 0 {
		return w.quotaVerb()
	}
	if w.version >= 3 && w.pick(16) == 0 {
		return w.operatorVerb()
	}
	if w.version >= 5 && w.pick(20) == 0 {
		return w.lockTake()
	}
	switch w.pick(24) {
	case 0:
		return Command{Kind: KindTick}
	case 1:
		return Command{Kind: KindNotServing}
	case 2, 3:
		c := openCommand("w", time.Duration(1+w.pick(20))*time.Second, []string{"", "n1", "n2"}[w.pick(3)])
		c.Body.(*Open).Metadata = map[string]string{"b": "2", "a": "1"}
		return c
	case 4:
		return Command{Kind: KindInit, Body: &Init{Domain: uint16(w.pick(4))}}
	case 5:
		name := w.name()
		fence := uint64(w.pick(10))
		if l, ok := w.m.locks.Get(keyOf("ns", name)); ok && w.pick(5) > 0 {
			if len(l.Holds) > 0 {
				fence = l.Holds[w.pick(len(l.Holds))].Fence
			}
		}
		return forceCommand(name, fence, w.pick(3) == 0)
	}
	id, s := w.someSession()
	c := Command{Namespace: "ns", Session: id, Secret: secretOf("w")}
	if s != nil {
		c.Generation = s.generation
		c.EventsSeen = s.eventsSeen + uint64(w.pick(2))*uint64(w.pick(5))
	}
	if w.pick(50) == 0 {
		c.Generation++
	}
	if w.pick(80) == 0 {
		c.Secret = secretOf("stranger")
	}
	switch w.pick(10) {
	case 0, 1:
		c.Kind = KindSessionKeepalive
		return c
	case 2:
		if w.pick(4) == 0 {
			c.Kind, c.Body = KindSessionResume, &Resume{Nonce: []byte{byte('a' + w.pick(4))}}
			return c
		}
	}
	if w.version >= version.V030 && w.pick(5) == 0 {
		return w.guest(c, s)
	}
	w.seq[id] += uint64(1 + w.pick(8)/7) // occasionally skip a seq
	c.Seq = w.seq[id]
	switch w.pick(5) {
	case 0:
		c.Seq -= min(c.Seq-1, uint64(w.pick(6)))
		c.Ack = c.Seq - min(c.Seq-1, 3)
	case 1, 2:
		c.Ack = c.Seq - min(c.Seq-1, uint64(w.pick(5)))
	}
	if w.pick(30) == 0 {
		c.NotAfter = max(1, w.now-int64(w.pick(2)))
	}
	w.verb(&c, s)
	return c
}

// guest requests a guest seq, or sends a command with a recent or the next guest seq.
func (w *workload) guest(c Command, s *session) Command {
	if s == nil || s.guests == 0 || w.pick(2) == 0 {
		return c.GuestRequest()
	}
	c.Seq, c.Ack = GuestSeq+s.guests-min(s.guests-1, uint64(w.pick(5)/3)), 1
	if w.pick(20) == 0 {
		c.Seq = GuestSeq + s.guests + 1
	}
	w.verb(&c, s)
	return c
}

// lockTake generates a new take or retries an earlier one.
func (w *workload) lockTake() Command {
	if c, ok := w.takes[[]string{"n1", "n2", "n3", "n4"}[w.pick(4)]]; ok && w.pick(3) > 0 {
		t := *c.Body.(*Take)
		t.Sealed, c.Body = []byte{byte(w.pick(256))}, &t
		return c
	}
	c := takeCommand(w.name(), time.Duration(1+w.pick(20))*time.Second, []string{"", "n1", "n2", "n3", "n4"}[w.pick(5)])
	c.Secret, c.Body.(*Take).Owner, c.Body.(*Take).Sealed = secretOf("w"), "w", []byte{byte(w.pick(256))}
	c.Body.(*Take).Wait = []int64{0, 0, NoWaitLimit, int64(5 * time.Second)}[w.pick(4)]
	if len(c.Body.(*Take).Nonce) > 0 {
		c.Body.(*Take).Remember = int64(w.pick(3)) * int64(20*time.Second)
	}
	if w.version >= version.V030 && len(c.Body.(*Take).Nonce) > 0 && w.pick(4) > 0 {
		c.Body.(*Take).AfterIndex, c.Body.(*Take).Fingerprint = w.index-min(w.index-1, uint64(1+w.pick(8))), uint64(w.pick(3))
		c.Body.(*Take).Abandon = w.pick(8) == 0
		c.Body.(*Take).Linger = int64(w.pick(3)) * int64(2*time.Second)
	}
	if w.pick(4) == 0 {
		c.Name, c.Body.(*Take).Mode, c.Body.(*Take).Limit = "sem", Semaphore, 3
	}
	if len(c.Body.(*Take).Nonce) > 0 {
		w.takes[string(c.Body.(*Take).Nonce)] = c
	}
	return c
}

// forgetVerb closes a session, usually with the nonce of its own take.
func (w *workload) forgetVerb(c *Command, s *session) {
	for _, nonce := range []string{"n1", "n2", "n3", "n4"} {
		c.Kind = KindSessionClose
		c.Body = &Close{ForgetNonce: []byte(nonce)}
		if takeID(s.namespace, []byte(nonce)) == s.take || w.pick(8) == 0 {
			return
		}
	}
}

func (w *workload) verb(c *Command, s *session) {
	c.Name = w.name()
	if w.version >= forgetFormat && s != nil && s.take != (digest{}) && w.pick(6) == 0 {
		w.forgetVerb(c, s)
		return
	}
	if w.version >= shardsFormat && s != nil && w.pick(10) == 0 {
		w.shardVerb(c, s)
		return
	}
	if w.version >= jobsFormat && s != nil && w.pick(4) == 0 {
		w.jobVerb(c, s)
		return
	}
	if w.version >= 6 && w.pick(8) == 0 {
		w.markVerb(c, s)
		return
	}
	if w.version >= 4 && w.pick(20) == 0 {
		c.Kind, c.Name, c.Body = KindLockResize, []string{"sem", "sem", "x"}[w.pick(3)], &LockResize{Limit: uint64(w.pick(6))}
		return
	}
	if w.version >= 3 && w.pick(4) == 0 {
		w.idVerb(c, s)
		return
	}
	if w.version >= 3 && w.pick(5) == 0 {
		w.workerVerb(c, s)
		return
	}
	if w.version >= 2 && w.pick(2) == 0 {
		w.laterVerb(c, s)
		return
	}
	switch w.pick(12) {
	case 0, 1, 2, 3:
		wait := []int64{0, NoWaitLimit, int64(time.Second), int64(5 * time.Second), 1}[w.pick(5)]
		c.Kind, c.Body = KindLockAcquire, &Acquire{Mode: Exclusive, Wait: wait}
		if w.pick(4) == 0 {
			c.Body.(*Acquire).Metadata = map[string]string{"job": "1"}
		}
	case 4:
		c.Kind, c.Body = KindLockCancel, &Cancel{Ticket: c.Seq - min(c.Seq-1, uint64(w.pick(4)))}
		if s != nil {
			w.aim(c, s, func(t *ticket) { c.Body.(*Cancel).Ticket = t.seq })
		}
	case 5:
		if w.pick(6) == 0 {
			c.Kind = KindSessionClose
			return
		}
		fallthrough
	case 6, 7, 8:
		c.Kind, c.Body = KindLockRelease, &Release{Fence: uint64(w.pick(20))}
		if s != nil {
			w.aim(c, s, func(t *ticket) { c.Body.(*Release).Fence = t.fence })
		}
	default:
		w.sequenceVerb(c)
	}
}

// laterVerb generates a command that requires version 2 or later.
func (w *workload) laterVerb(c *Command, s *session) {
	wait := []int64{0, NoWaitLimit, NoWaitLimit, int64(5 * time.Second)}[w.pick(4)]
	delay := []int64{0, 0, int64(2 * time.Second)}[w.pick(3)]
	maxHold := []int64{0, 0, int64(3 * time.Second)}[w.pick(3)]
	switch w.pick(12) {
	case 0, 1, 2, 3:
		c.Kind, c.Body = KindLockAcquire, &Acquire{Mode: Mode(1 + w.pick(3)), Wait: wait, Delay: delay, MaxHold: maxHold, Holding: w.holding(c, s)}
		switch c.Body.(*Acquire).Mode {
		case Semaphore:
			c.Name, c.Body.(*Acquire).Limit, c.Body.(*Acquire).Count = []string{"sem", "sem", "x"}[w.pick(3)], 3, uint64(w.pick(4))
		default:
			c.Body.(*Acquire).Reentrant = w.pick(2) == 0
			c.Body.(*Acquire).Value = []byte{byte('a' + w.pick(3))}
		}
	case 4, 5:
		names := []string{"x", "y", "z", "orders/1"}
		from := w.pick(4)
		c.Kind, c.Body, c.Name = KindLockAcquireAll, &AcquireAll{Acquire: Acquire{Wait: wait, Delay: delay, MaxHold: maxHold, Holding: w.holding(c, s)}}, ""
		for i := range 1 + w.pick(3) {
			c.Body.(*AcquireAll).Names = append(c.Body.(*AcquireAll).Names, names[(from+i)%4])
		}
	case 6:
		to, _ := w.someSession()
		c.Kind, c.Body = KindLockHandOver, &HandOver{Fence: uint64(w.pick(20)), To: to}
		if l, ok := w.m.locks.Get(keyOf("ns", c.Name)); ok && len(l.Holds) > 0 && w.pick(6) > 0 {
			c.Body.(*HandOver).Fence = l.Holds[w.pick(len(l.Holds))].Fence
			w.m.locks.Queue(l.Key, func(q *locks.Waiter) bool {
				c.Body.(*HandOver).To = q.Session
				return w.pick(2) == 0
			})
		}
	case 7:
		c.Kind, c.Body = KindElectionProclaim, &Proclaim{Fence: uint64(w.pick(20)), Value: []byte{byte('p' + w.pick(3))}}
		if s != nil {
			w.aim(c, s, func(t *ticket) { c.Body.(*Proclaim).Fence = t.fence })
		}
	case 8, 9:
		c.Kind, c.Body = KindBarrierWait, &BarrierWait{Parties: uint64(1 + w.pick(12)/3), Wait: wait}
	case 10:
		c.Kind, c.Body = KindLatchWait, &LatchWait{Wait: wait}
	case 11:
		if w.pick(3) == 0 {
			c.Kind, c.Body = KindLatchSet, &LatchSet{Count: uint64(w.pick(4))}
		} else {
			c.Kind, c.Body = KindLatchCountDown, &LatchCountDown{N: uint64(w.pick(3))}
		}
	}
}

// holding picks some of a session's fencing tokens, and occasionally targets one of those locks.
func (w *workload) holding(c *Command, s *session) (fences []uint64) {
	if s == nil || w.pick(2) == 0 {
		return nil
	}
	for _, t := range w.m.ticketsOf(s.id, nil) {
		if t.holds() && w.pick(3) > 0 {
			fences = append(fences, t.fence)
			if w.pick(4) == 0 {
				c.Name = t.name()
			}
		}
	}
	return fences
}

// aim points a command at one of the session's tickets, if it has any.
func (w *workload) aim(c *Command, s *session, set func(*ticket)) {
	if ts := w.m.ticketsOf(s.id, nil); len(ts) > 0 && w.pick(6) > 0 {
		t := ts[w.pick(len(ts))]
		c.Name = t.name()
		set(t)
	}
}

func (w *workload) sequenceVerb(c *Command) {
	switch w.pick(8) {
	case 0, 1:
		c.Kind, c.Body = KindSeqCreate, &SeqCreate{Max: []int64{0, 50, math.MaxInt64}[w.pick(3)], Step: int64(w.pick(4) - 1), Cycle: w.pick(2) == 0}
	case 2:
		c.Kind, c.Body = KindSeqAdvance, &SeqAdvance{To: int64(w.pick(40))}
	case 3:
		c.Kind = KindSeqDelete
	default:
		c.Kind, c.Body = KindSeqAlloc, &SeqAlloc{Count: int64(1 + w.pick(30)), MinCount: int64(w.pick(2))}
		if w.pick(4) == 0 {
			c.Session, c.Seq, c.Ack = 0, 0, 0
		}
	}
}
