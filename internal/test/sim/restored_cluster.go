package sim

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/idgen"
)

// restored is a cluster restored from a snapshot of the simulated cluster, which keeps running and
// whose clients are unaware of the copy. It is a single state machine with a single client; only
// the IDs and fencing tokens that it issues are checked.
type restored struct {
	w       *world
	number  int // starts at 1
	rnd     stream
	service replicated.Replica
	ids     *idObserver
	client  *client
	began   time.Duration
	base    int64 // cluster time of the snapshot
	fence   uint64
	session uint64
	seq     uint64
	held    []replicated.NumberReply
}

// restore makes an operator restore a cluster from a node's applied state, with a higher domain
// than any before.
func (w *world) restore() bool {
	const most = 3
	i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.core != nil && n.machine.applied == w.seen.applied })
	if i < 0 || len(w.restored) == most || w.rolling {
		return false
	}
	n := w.nodes[i]
	old := n.machine.service.Live().Domain()
	if old == 0 {
		return false
	}
	m := n.machine.snapshot().load(w)
	number := len(w.restored) + 1
	x := &restored{w: w, number: number, rnd: newStream(w.opt.Seed, "restored", uint64(number)), service: m.service, began: w.now,
		base: m.service.Live().Now(), client: &client{w: w, number: -number}}
	w.domain = max(w.domain, old)
	r := replicated.Renewal{Domain: old - uint16(x.rnd.intn(int(min(old, 3)))), Second: int64(w.now/time.Second) + int64(number)}
	if isQuotaSeed(w.opt.Seed) {
		r.Second += beginSecond // the ceiling of fence advances relies on the true time
	}
	if err := m.service.Renew(r); !errors.Is(err, replicated.ErrDomainNotGreater) {
		w.fail("a state of domain %d is restored under domain %d: %v", old, r.Domain, err)
	}
	w.domain += 1 + uint16(x.rnd.intn(3))
	r.Domain = w.domain
	r.SequenceBase = w.sequenceBase(uint64(number))
	if err := m.service.Renew(r); err != nil {
		w.fail("failed to restore the state at %d under domain %d: %v", m.applied, r.Domain, err)
	}
	w.seen.sameMarks("the restored cluster", m.service.Live(), m.applied)
	x.fence = m.service.Live().Fence()
	x.ids = w.seen.ids.restored(x)
	x.checkRenumbering(n.machine.service.Live(), r.SequenceBase)
	w.restored = append(w.restored, x)
	w.note("a cluster is restored from node %d at %d, under domain %d", n.id, m.applied, r.Domain)
	x.resetQuotas()
	x.open()
	x.goOn(0)
	return true
}

// restored returns the ID observer for a cluster restored from the current state.
func (b *idObserver) restored(x *restored) *idObserver {
	next := *b
	next.cluster, next.newFence, next.stampsRestored = x.number, x.newFence, true
	next.sequences, next.current, next.pools = maps.Clone(b.sequences), maps.Clone(b.current), maps.Clone(b.pools)
	for id, q := range b.sequences { // iteration order does not matter
		own := *q
		own.restored, own.line = true, slices.Clone(q.line)
		if d := q.dense; d != nil { // open reservations may have been confirmed since
			own.dense = &seenDense{confirmed: d.confirmed}
			own.jumped += int64(len(d.reserved) + len(d.returned))
		}
		if own.exhausted && own.cycle {
			own.generation, own.exhausted = own.generation+1, false
			own.moved(b.index, own.begin())
		}
		if own.bounded() || q.dense != nil {
			own.home = x.number // the sequence cannot be advanced far enough
		}
		next.sequences[id] = &own
	}
	for name, q := range b.current { // iteration order does not matter
		next.current[name] = next.sequences[q.id]
	}
	for name, p := range b.pools { // iteration order does not matter
		own := &seenPool{p.workers, p.floor, true, map[uint32]*seenSlot{}}
		for i, s := range p.slots {
			slot := *s
			slot.lease, slot.issued, slot.granted = 0, slices.Clone(s.issued), slices.Clone(s.granted)
			own.slots[i] = &slot
		}
		next.pools[name] = own
	}
	next.poolsRestored = true
	return &next
}

// sequenceBase draws a base from its own stream, so that the recorded seeds keep their runs.
func (w *world) sequenceBase(draw uint64) uint32 {
	rnd := newStream(w.opt.Seed, "sequence base", draw)
	return uint32(rnd.intn(replicated.SequenceBases))
}

// checkRenumbering checks that the sequences have consecutive IDs above the base, in their old order,
// and that the history still finds their ranges. The observer then uses the new IDs.
func (x *restored) checkRenumbering(old replicated.Reader, base uint32) {
	b, v := x.ids, x.service.Live()
	byAge := func(one, other string) int { return cmp.Compare(b.current[one].id, b.current[other].id) }
	b.sequences = map[uint64]*seenSequence{}
	for i, name := range slices.SortedFunc(maps.Keys(b.current), byAge) {
		q := b.current[name]
		info, _ := v.Sequence(namespace, name)
		if id := info.SequenceID; id <= uint64(base) || i > 0 && id != b.lastID+1 {
			x.w.fail("the restore gives %q the ID %d after %d, want the next ID above %d", name, id, b.lastID, base)
		}
		q.id = info.SequenceID
		b.lastID = q.id
		b.sequences[q.id] = q
		before, _ := old.Whose(namespace, name, 0, 0, q.start)
		after, _ := v.Whose(namespace, name, 0, 0, q.start)
		if after.Index != before.Index {
			x.w.fail("the restored history finds %d of %q at entry %d, want %d", q.start, name, after.Index, before.Index)
		}
	}
}

// bounded reports whether a sequence is too small for two clusters to allocate disjoint ranges.
func (q *seenSequence) bounded() bool { return q.step < 0 || q.max-q.min < far }

// far is how far an operator advances the sequences of a restored cluster. The old cluster never
// gets that far in a run.
const far = 1 << 40

// newFence checks that a fencing token is new and was not issued by the old cluster or another
// restored one.
func (x *restored) newFence(f uint64) {
	if old := x.w.seen.maxFence; f <= old || f <= x.fence {
		x.w.fail("restored cluster %d issues fence %d after %d; the old cluster is at %d", x.number, f, x.fence, old)
	}
	for _, other := range x.w.restored {
		if other != x && f == other.fence {
			x.w.fail("restored clusters %d and %d both issue fence %d", x.number, other.number, f)
		}
	}
	x.fence = f
}

// goOn runs the restored cluster's client at random intervals.
func (x *restored) goOn(acts int) {
	const most = 60
	w := x.w
	if acts == most || !w.faulty {
		return
	}
	if x.rnd.chance(20) {
		x.copied()
	}
	x.act()
	d := x.rnd.between(5*time.Millisecond, 200*time.Millisecond)
	if w.opt.Pace == Long {
		d *= 50
	}
	w.after(d, func() { x.goOn(acts + 1) })
}

// copied round-trips the state through its codec.
func (x *restored) copied() {
	var b bytes.Buffer
	if err := x.service.View().Save(&b); err != nil {
		x.w.fail("failed to write the state of restored cluster %d: %v", x.number, err)
	}
	m, err := replicated.RestoreReplica(&b)
	if err != nil || m.Live().Hash() != x.service.Live().Hash() {
		x.w.fail("the state of restored cluster %d changed in a codec round trip: %v", x.number, err)
	}
	x.service = m
}

// apply applies a single-command entry and checks the reply.
func (x *restored) apply(c replicated.Command) *replicated.Reply {
	w, v := x.w, x.service.Live()
	c.Namespace = namespace
	data, err := replicated.EncodeCommands([]replicated.Command{c})
	if err != nil {
		w.fail("restored cluster %d: %v", x.number, err)
	}
	wall := wallBegin + int64(w.now)
	if x.rnd.chance(6) {
		wall += int64(x.rnd.between(0, 4*time.Hour) - 2*time.Hour)
	}
	now := x.base + int64(w.now-x.began)
	res := x.service.Apply(replicated.Entry{Index: v.Index() + 1, Term: v.Term() + 1, Time: now, Wall: wall, Command: true, Data: data})
	if res.Err != nil {
		w.fail("restored cluster %d failed to apply a command: %v", x.number, res.Err)
	}
	r := &res.Replies[0]
	w.show("restored cluster %d: kind %d %q: %s %+v %+v", x.number, c.Kind, c.Name, r.Code, r.Range, r.Detail)
	x.ids.entry(v.Index(), v.Term(), v.Now(), wall)
	if isID(c.Kind) {
		x.ids.command(&c, r)
	}
	x.ids.compare(v)
	return r
}

// open opens the session of the only client.
func (x *restored) open() {
	var secret replicated.SecretHash
	binary.BigEndian.PutUint64(secret[:], uint64(x.number))
	r := x.apply(replicated.Command{Kind: replicated.KindSessionOpen, Secret: secret, Body: &replicated.Open{TTL: int64(time.Minute), Owner: "restored"}})
	if r.Code != replicated.OK {
		x.w.fail("restored cluster %d failed to open a session: %s", x.number, r.Code)
	}
	x.session = r.Session.ID
}

// execute executes a command in the session.
func (x *restored) execute(c replicated.Command) *replicated.Reply {
	x.seq++
	c.Session, c.Seq, c.Ack = x.session, x.seq, x.seq
	binary.BigEndian.PutUint64(c.Secret[:], uint64(x.number))
	return x.apply(c)
}

// act performs one random operation and immediately uses the result.
func (x *restored) act() {
	rnd, b := &x.rnd, x.ids
	name := sequences[rnd.intn(len(sequences))].name
	switch rnd.intn(10) {
	case 0, 1, 2, 3:
		c := replicated.Command{Kind: replicated.KindSeqAlloc, Name: name, Body: &replicated.SeqAlloc{Count: int64(1 + rnd.intn(8)), Purpose: replicated.Purpose(rnd.intn(3))}}
		if c.Body.(*replicated.SeqAlloc).Purpose == replicated.ForUUID7s {
			c.Name = replicated.V7Name
		}
		if r := x.execute(c); r.Code == replicated.OK {
			g := numbers{*r.Range, c.Body.(*replicated.SeqAlloc).Purpose, 0}
			for range g.Count {
				x.client.useNumber(b, &g)
			}
		}
	case 4:
		to := b.ahead(name, 0)
		if q := b.current[name]; q != nil && !q.bounded() && q.restored {
			to += far * int64(x.number) // a separate range for each cluster
		}
		x.execute(replicated.Command{Kind: replicated.KindSeqAdvance, Name: name, Body: &replicated.SeqAdvance{To: to}})
	case 5:
		name := denseNames[rnd.intn(len(denseNames))]
		switch {
		case rnd.chance(4):
			x.execute(replicated.Command{Kind: replicated.KindSeqAdvance, Name: name, Body: &replicated.SeqAdvance{To: b.ahead(name, 0)}})
		case len(x.held) > 0 && rnd.chance(2):
			h := x.held[0]
			x.held = x.held[1:]
			x.execute(replicated.Command{Kind: replicated.KindSeqConfirm, Name: name, Body: &replicated.SeqConfirm{Number: h.Number, Fence: h.Fence, GiveBack: rnd.chance(2)}})
		default:
			if r := x.execute(replicated.Command{Kind: replicated.KindSeqReserve, Name: name}); r.Code == replicated.OK {
				x.held = append(x.held, *r.Number)
			}
		}
	case 6:
		p := &workerPools[rnd.intn(len(workerPools))]
		r := x.execute(replicated.Command{Kind: replicated.KindWorkerAcquire, Name: p.name, Body: &replicated.WorkerAcquire{Workers: p.workers, Window: int64(time.Second)}})
		if r.Code == replicated.OK {
			k := &idWorker{WorkerReply: *r.Worker, c: x.client, pool: p}
			b.useSnowflake(k, k.TsLo, 0)
			b.useSnowflake(k, k.TsHi-1, 0)
		}
	case 7:
		p := &workerPools[rnd.intn(len(workerPools))]
		floor := idgen.Millis(b.estimate())
		if s := b.pools[p.name]; s != nil {
			for _, slot := range s.slots { // iteration order does not matter
				floor = max(floor, slot.floor)
			}
		}
		if rnd.chance(4) {
			floor -= int64(1 + rnd.intn(5000))
		}
		x.apply(replicated.Command{Kind: replicated.KindWorkerConfirm, Name: p.name, Body: &replicated.WorkerConfirm{Floor: floor}})
	case 8:
		hi := max(b.wall, b.stampHi) + int64(3*time.Second)
		if rnd.chance(3) {
			hi = b.stampHi - int64(rnd.between(0, time.Second)) // deliberately invalid
		}
		x.apply(replicated.Command{Kind: replicated.KindTimestampWindow, Body: &replicated.TimestampWindow{Hi: hi}})
	case 9:
		x.apply(replicated.Command{Kind: replicated.KindWorkerAcceptClock, Body: &replicated.AcceptClock{Clock: wallBegin + int64(x.w.now)}})
		hi, _ := x.service.Live().Stamps()
		if hi < b.stampHi {
			x.w.fail("restored cluster %d reserves timestamps from %d; %d may have been issued", x.number, hi, b.stampHi)
		}
		b.stampHi = hi // upper bound for the old cluster, whose clock may have been ahead
		b.stampLead = max(b.stampLead, hi-b.now)
	}
}
