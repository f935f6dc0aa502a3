package machine

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"
)

// walk applies the same random commands to a machine and the model.
type walk struct {
	*rig
	p     *primitives
	pick  func(int) int
	peers []*peer
	kinds map[Kind]uint64
	takes map[string]*refTake // by nonce
}

// do sends a peer's command. It reports false if the session has ended.
func (w *walk) do(p *peer, c Command) (Reply, bool) {
	w.t.Helper()
	w.kinds[c.Kind]++
	got := w.apply(p.fill(c))
	_, lives := w.p.sessions[p.id]
	if lives == (got.Code == CodeSessionExpired) {
		w.t.Fatalf("session %d lives: %t, got %s", p.id, lives, got.Code)
	}
	return got, lives
}

func (w *walk) step() {
	w.t.Helper()
	w.now += time.Duration([]int{0, 0, 0, 1, 100, 700, 1500, 4000}[w.pick(8)]) * time.Millisecond
	w.p.at(int64(w.now))
	w.follow()
	if len(w.peers) < 4 || w.pick(40) == 0 && len(w.p.sessions) < 10 {
		w.openSession()
		w.compare()
		return
	}
	if w.peers = slices.DeleteFunc(w.peers, func(q *peer) bool { return w.p.sessions[q.id] == nil && w.pick(4) > 0 }); len(w.peers) == 0 {
		w.tick()
		w.compare()
		return
	}
	q := w.peers[w.pick(len(w.peers))]
	switch w.pick(20) {
	case 0, 1, 2:
		w.renew(q)
	case 3, 4, 5, 6:
		w.acquire(q)
	case 7:
		w.acquireAll(q)
	case 8, 9, 10:
		w.release(q)
	case 11:
		w.cancel(q)
	case 12:
		w.force()
	case 13:
		w.handOver(q)
	case 14:
		w.barrier(q)
	case 15:
		w.latch(q)
	case 16:
		w.retryAnyTake()
	default:
		w.ids(q)
	}
	w.compare()
}

func (w *walk) renew(q *peer) {
	s, lives := w.p.sessions[q.id]
	if w.pick(20) == 0 {
		w.close(q)
		return
	}
	c := q.keepaliveCommand()
	if w.pick(6) == 0 {
		c = resumeCommand(q.id, q.owner, "")
	}
	w.kinds[c.Kind]++
	got := w.apply(c)
	if !lives {
		w.want(got, CodeSessionExpired)
		return
	}
	w.want(got, OK)
	s.deadline = w.p.now + s.ttl
	if c.Kind == KindSessionResume {
		q.generation++
		w.p.emit(q.id, EventSessionExpired, "")
		for _, h := range w.p.of(q.id) {
			w.p.fence++
			h.fence = w.p.fence
		}
		w.p.ids.drop(q.id)
	}
	hs := w.p.of(q.id)
	if len(hs) != len(got.Session.Holds) || got.Session.Deadline != s.deadline {
		w.t.Fatalf("%+v, want %d holds and the deadline %d", got.Session, len(hs), s.deadline)
	}
	for i, h := range got.Session.Holds {
		if x := hs[i]; h.Name != x.key || h.Fence != uint64(x.fence) || h.Until != x.until || h.Mode != x.mode || h.Ticket != x.ticket {
			w.t.Fatalf("%+v, want %+v", h, x)
		}
	}
}

func (w *walk) close(q *peer) {
	got, lives := w.do(q, Command{Kind: KindSessionClose})
	if !lives {
		return
	}
	w.p.emit(q.id, EventSessionExpired, "")
	touched := w.p.leaveAll(q.id)
	hs := w.p.of(q.id)
	delete(w.p.sessions, q.id)
	w.p.ids.drop(q.id)
	for _, h := range hs {
		w.p.free(h)
	}
	w.p.settleAll(touched)
	if got.Closed != uint64(len(hs)) {
		w.t.Fatalf("%d released, want %d", got.Closed, len(hs))
	}
}

// wait picks a random wait time, lock-delay and max-hold.
func (w *walk) wait(x *refWait) (wait time.Duration) {
	wait = []time.Duration{0, noLimit, noLimit, 900 * time.Millisecond, 5 * time.Second}[w.pick(5)]
	if wait > 0 {
		x.until = int64(w.now + wait)
	}
	x.delay = []int64{0, 0, int64(2 * time.Second)}[w.pick(3)]
	x.maxHold = []int64{0, 0, int64(3 * time.Second)}[w.pick(3)]
	return wait
}

func (w *walk) acquire(q *peer) {
	key := walkKeys[w.pick(4)]
	x := &refWait{session: q.id, keys: []string{key}, mode: Mode(1 + w.pick(2)), permits: 1}
	wait := w.wait(x)
	c := want{wait: wait, delay: time.Duration(x.delay), maxHold: time.Duration(x.maxHold)}
	var own *refHold
	if key == "s" {
		x.mode, x.permits = Semaphore, 1+w.pick(refLimit)
		c.limit, c.count = refLimit, uint64(x.permits)
	} else {
		c.reentrant = w.pick(2) == 0
		for _, h := range w.p.of(q.id) {
			if h.key == key && c.reentrant && own == nil {
				own = h
				c.holding = []uint64{uint64(h.fence)}
			}
		}
	}
	c.mode = x.mode
	x.ticket = q.seq + 1
	got, lives := w.do(q, c.of(key))
	switch {
	case !lives:
		return
	case own != nil && own.mode == Shared && x.mode == Exclusive:
		w.want(got, CodeBadRequest)
		return
	case own != nil:
		own.entries++
		if w.want(got, OK); got.Lock.State != StateGranted || got.Lock.Fence != uint64(own.fence) {
			w.t.Fatalf("%+v, want fence %d again", got.Lock, own.fence)
		}
		return
	}
	w.check(got, x, wait == 0)
}

// check compares the reply to an acquire with the model.
func (w *walk) check(got Reply, x *refWait, try bool) {
	w.t.Helper()
	blocked := slices.IndexFunc(x.keys, func(key string) bool { return w.p.first(key) != nil || !w.p.fits(key, x.mode, x.permits) })
	ahead := 0
	if blocked >= 0 {
		ahead = w.p.queued(x.keys[blocked])
	}
	granted, code := w.p.acquire(x, try)
	w.want(got, code)
	switch {
	case code != OK:
		if d := got.Detail; d.Queue != uint64(ahead) || d.Fence != w.p.lowest(x.keys[blocked]) {
			w.t.Fatalf("%+v is in the way, want fence %d and %d in the queue", d, w.p.lowest(x.keys[blocked]), ahead)
		}
	case !granted && (got.Lock.State != StateQueued || got.Lock.Position != uint64(w.p.queued(x.keys[0]))), granted && (got.Lock.State != StateGranted || got.Lock.Fence != uint64(w.p.fence)-uint64(len(x.keys)-1)):
		w.t.Fatalf("%+v for %+v: granted is %t", got.Lock, x, granted)
	}
}

func (w *walk) acquireAll(q *peer) {
	from := w.pick(3)
	x := &refWait{session: q.id, kind: forAll, mode: Exclusive, permits: 1, ticket: q.seq + 1}
	for i := range 1 + w.pick(3) {
		x.keys = append(x.keys, walkKeys[(from+i)%3])
	}
	wait := w.wait(x)
	c := allCommand(wait, x.keys...)
	c.Body.(*AcquireAll).Delay, c.Body.(*AcquireAll).MaxHold = x.delay, x.maxHold
	if got, lives := w.do(q, c); lives {
		w.check(got, x, wait == 0)
	}
}

func (w *walk) release(q *peer) {
	key, fence := walkKeys[w.pick(4)], w.p.fence-int64(w.pick(3))
	for _, h := range w.p.holds { // prefer the session's own holds, including delayed ones
		if h.session == q.id && w.pick(3) > 0 {
			key, fence = h.key, h.fence
		}
	}
	got, lives := w.do(q, releaseCommand(key, uint64(max(fence, 0))))
	if !lives {
		return
	}
	h := w.p.find(key, fence)
	if h == nil || h.session != q.id {
		w.want(got, CodeNotHeld)
		return
	}
	w.want(got, OK)
	if h.entries > 1 && h.delayedUpTo == 0 {
		h.entries--
		if got.Lock.Entries != uint64(h.entries) {
			w.t.Fatalf("%d entries left, want %d", got.Lock.Entries, h.entries)
		}
		return
	}
	w.p.free(h)
}

func (w *walk) cancel(q *peer) {
	var own []*refWait
	for _, x := range w.p.waits {
		if x.session == q.id {
			own = append(own, x)
		}
	}
	if hs := w.p.of(q.id); len(own) == 0 && len(hs) > 0 { // cancel does not undo a grant
		if got, lives := w.do(q, cancelCommand(hs[0].key, hs[0].ticket)); lives && (got.Code != OK || got.Lock.State != StateAlreadyGranted || got.Lock.Fence != uint64(hs[0].fence)) {
			w.t.Fatalf("%+v, want fence %d", got, hs[0].fence)
		}
		return
	}
	if len(own) == 0 {
		w.tick()
		return
	}
	x := own[w.pick(len(own))]
	got, lives := w.do(q, cancelCommand(x.keys[w.pick(len(x.keys))], x.ticket))
	if !lives {
		return
	}
	if w.want(got, OK); got.Lock.State != StateCancelled {
		w.t.Fatalf("%+v", got.Lock)
	}
	w.p.leave(x)
	if x.kind == forLock || x.kind == forAll {
		w.p.settleAll(x.keys)
	}
}

func (w *walk) force() {
	if len(w.p.holds) == 0 {
		w.tick()
		return
	}
	h, now := w.p.holds[w.pick(len(w.p.holds))], w.pick(2) == 0
	w.kinds[KindLockForceRelease]++
	got := w.want(w.apply(forceCommand(h.key, uint64(h.fence), now)), OK).Lock
	if h.delayedUpTo == 0 {
		w.p.emit(h.session, EventLost, h.key)
		if h.delayedUpTo = w.p.sessions[h.session].deadline; h.delay > 0 {
			h.delayedUpTo = max(h.delayedUpTo, w.p.now+h.delay)
		}
	}
	if now {
		w.p.free(h)
	}
	if now && (got.State != StateReleased || got.Until != 0) || !now && (got.State != StateDelayed || got.Until != h.delayedUpTo) {
		w.t.Fatalf("force with now=%t: got %+v, want until %d", now, got, h.delayedUpTo)
	}
}

func (w *walk) handOver(q *peer) {
	key, to := walkKeys[w.pick(4)], uint64(w.pick(12))
	fence := w.p.fence
	for _, h := range w.p.holds {
		if h.key == key && w.pick(3) > 0 {
			fence = h.fence
			for _, other := range w.peers { // usually sent by the holder
				if other.id == h.session && w.pick(4) > 0 {
					q = other
				}
			}
		}
	}
	if x := w.p.first(key); x != nil && w.pick(3) > 0 {
		to = x.session
	}
	got, lives := w.do(q, handOverCommand(key, uint64(fence), to))
	if !lives {
		return
	}
	h := w.p.find(key, fence)
	if h == nil || h.delayedUpTo > 0 {
		w.want(got, CodeNotHeld)
		return
	}
	if h.session != q.id {
		requested := slices.ContainsFunc(w.p.waits, func(x *refWait) bool {
			return x.session == q.id && (x.kind == forLock || x.kind == forAll) && slices.Contains(x.keys, key)
		})
		switch {
		case !requested:
			w.want(got, CodeNotHeld)
		case to != 0 && to != q.id:
			w.want(got, CodeBadRequest)
		default:
			w.want(got, OK)
			w.p.emit(h.session, EventHandOverRequested, key)
		}
		return
	}
	i := slices.IndexFunc(w.p.waits, func(x *refWait) bool {
		return x.session == to && x.mode == Exclusive && len(x.keys) == 1 && x.keys[0] == key && (x.kind == forLock || x.kind == forAll)
	})
	if h.mode != Exclusive || i < 0 {
		w.want(got, CodeNotFound)
		return
	}
	w.want(got, OK)
	w.p.holds = slices.DeleteFunc(w.p.holds, func(x *refHold) bool { return x == h })
	w.p.serve(w.p.waits[i])
}

func (w *walk) barrier(q *peer) {
	// Unrelated to the lock with that name.
	x := &refWait{session: q.id, kind: forBarrier, keys: []string{"a"}, ticket: q.seq + 1}
	wait := w.wait(x)
	got, lives := w.do(q, barrierCommand("a", refParties, wait))
	if !lives {
		return
	}
	switch n := w.p.waitingFor(forBarrier); {
	case n+1 == refParties:
		w.want(got, OK)
		w.p.pass(forBarrier)
	case wait == 0:
		w.want(got, CodeWaitTimeout)
	default:
		w.want(got, OK)
		w.p.waits = append(w.p.waits, x)
	}
}

func (w *walk) latch(q *peer) {
	l := &w.p.latch
	switch w.pick(4) {
	case 0:
		count := w.pick(5)
		if got, lives := w.do(q, latchSetCommand("a", uint64(count))); lives {
			w.want(got, OK)
			if l.set, l.count = count > 0, count; count == 0 {
				w.p.pass(forLatch)
			}
		}
	case 1:
		n := w.pick(3)
		got, lives := w.do(q, countDownCommand("a", uint64(n)))
		switch {
		case !lives:
		case !l.set:
			w.want(got, CodeNotFound)
		default:
			l.count = max(0, l.count-max(n, 1))
			if w.want(got, OK); got.Latch != uint64(l.count) {
				w.t.Fatalf("count %d, want %d", got.Latch, l.count)
			}
			if l.count == 0 {
				w.p.pass(forLatch)
			}
		}
	default:
		x := &refWait{session: q.id, kind: forLatch, keys: []string{"a"}, ticket: q.seq + 1}
		wait := w.wait(x)
		got, lives := w.do(q, latchWaitCommand("a", wait))
		switch {
		case !lives:
		case l.set && l.count == 0:
			if w.want(got, OK); got.Lock.State != StateGranted {
				w.t.Fatalf("%+v", got.Lock)
			}
		case wait == 0:
			w.want(got, CodeWaitTimeout)
		default:
			w.want(got, OK)
			w.p.waits = append(w.p.waits, x)
		}
	}
}

// compare checks all holds, waiters and events against the model.
func (w *walk) compare() {
	w.t.Helper()
	w.follow()
	var eventSeq []string
	for _, e := range w.last.Events {
		eventSeq = append(eventSeq, fmt.Sprintf("%d:%d:%s", e.Session, e.Kind, e.Name))
	}
	if !slices.Equal(eventSeq, w.p.events) {
		w.t.Fatalf("entry %d: events %v, want %v", w.index, eventSeq, w.p.events)
	}
	v := w.m.Live()
	if v.Fence() != uint64(w.p.fence) || v.Counts().Sessions != uint64(len(w.p.sessions)) {
		w.t.Fatalf("fence %d, want %d; %d sessions, want %d", v.Fence(), w.p.fence, v.Counts().Sessions, len(w.p.sessions))
	}
	for _, key := range walkKeys {
		l, _ := v.Lock("ns", key)
		var is, should []string
		for _, h := range l.Holders {
			delayed := int64(0)
			if h.Delayed {
				delayed = h.Deadline
			}
			is = append(is, fmt.Sprintf("%d by %d mode %d ×%d until %d delayed %d", h.Fence, h.Session, h.Mode, h.Count, h.Until, delayed))
		}
		held := slices.Clone(w.p.holds)
		slices.SortFunc(held, func(a, b *refHold) int { return cmp.Compare(a.fence, b.fence) })
		for _, h := range held {
			if h.key == key {
				count := h.entries
				if h.mode == Semaphore {
					count = h.permits
				}
				should = append(should, fmt.Sprintf("%d by %d mode %d ×%d until %d delayed %d", h.fence, h.session, h.mode, count, h.until, h.delayedUpTo))
			}
		}
		for _, x := range l.Queue {
			is = append(is, fmt.Sprintf("%d/%d waits", x.Session, x.Ticket))
		}
		for _, x := range w.p.waits {
			if (x.kind == forLock || x.kind == forAll) && slices.Contains(x.keys, key) {
				should = append(should, fmt.Sprintf("%d/%d waits", x.session, x.ticket))
			}
		}
		if !slices.Equal(is, should) {
			w.t.Fatalf("entry %d: %s is %v, want %v", w.index, key, is, should)
		}
	}
	if n := w.m.barriers.Waiting(); n != w.p.waitingFor(forBarrier) {
		w.t.Fatalf("%d wait at the barrier, want %d", n, w.p.waitingFor(forBarrier))
	}
	if n := w.m.latches.Waiting(); n != w.p.waitingFor(forLatch) {
		w.t.Fatalf("%d wait for the latch, want %d", n, w.p.waitingFor(forLatch))
	}
	w.compareIDs()
}

// The machine matches the model for any command sequence, with or without intermediate snapshots.
// The long form runs a million commands; see -machine.commands.
func TestMachineMatchesModel(t *testing.T) {
	t.Parallel()
	const each = 1000
	all := uint64(0)
	kinds := map[Kind]uint64{}
	seed := uint64(0)
	defer func() {
		if t.Failed() {
			t.Logf("seed %d", seed)
		}
	}()
	for ; all < uint64(*flagCommands); seed++ {
		r := newRig(t)
		w := &walk{rig: r, p: &primitives{sessions: map[uint64]*refSession{}}, pick: randomPick(seed), kinds: kinds, takes: map[string]*refTake{}}
		begun := r.index
		for range each {
			w.step()
			if w.pick(200) == 0 {
				w.m = restore(t, save(t, w.m.Live()))
			}
		}
		all += r.index - begun
	}
	for _, k := range []Kind{KindSessionKeepalive, KindSessionResume, KindSessionClose, KindLockTake, KindLockAcquire, KindLockAcquireAll, KindLockRelease, KindLockCancel,
		KindLockForceRelease, KindLockHandOver, KindBarrierWait, KindLatchSet, KindLatchCountDown, KindLatchWait, KindSeqCreate, KindSeqDelete, KindSeqAlloc,
		KindSeqReserve, KindSeqConfirm} {
		if kinds[k] == 0 {
			t.Errorf("no command of kind %d", k)
		}
	}
	t.Logf("%d commands, by kind %v", all, kinds)
}
