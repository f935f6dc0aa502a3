package sim

import (
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/client/lease"
	"github.com/coordd/coordd/pkg/idgen"
)

// made is a sequence definition that clients create.
type made struct {
	name string
	make replicated.SeqCreate
}

// sequences are the sequences that clients use. Some are short enough to be exhausted.
var sequences = []made{
	{"seq/0", replicated.SeqCreate{MaxRange: 100}},
	{"seq/1", replicated.SeqCreate{MaxRange: 100, Step: 3, Start: 100}},
	{"down/0", replicated.SeqCreate{MaxRange: 100, Step: -5, Min: -2000, Max: 2000}},
	{"cycle/0", replicated.SeqCreate{MaxRange: 30, Step: 7, Max: 500, Cycle: true}},
}

// madeOnUse is a sequence that is created by its first allocation.
const madeOnUse = "made/0"

var denseSequence = made{denseNames[0], replicated.SeqCreate{Dense: true}}

// numbers is the unused part of a client's range.
type numbers struct {
	replicated.RangeReply
	purpose replicated.Purpose
	used    int64
}

// draw allocates a range from a random sequence.
func (w *world) draw(c *client) {
	q := &sequences[w.act.intn(len(sequences))]
	want := int64(1 + w.act.intn(40))
	if c.session == nil {
		want = int64(1 + w.act.intn(20))
	}
	least := int64(0)
	if !w.chance(4) {
		least = 1 + want/2
	}
	name, purpose := q.name, replicated.ForNumbers
	if w.knows() {
		switch w.act.intn(5) {
		case 0, 1:
			purpose = replicated.ForUUIDs
		case 2:
			name, purpose = replicated.V7Name, replicated.ForUUID7s
		case 3:
			if name = madeOnUse; w.chance(8) {
				name = denseNames[0] // deliberate misuse
			}
		}
	}
	c.allocate(name, want, least, purpose)
}

// allocate allocates a range, with or without a session.
func (c *client) allocate(name string, want, least int64, purpose replicated.Purpose) {
	cmd := replicated.Command{Kind: replicated.KindSeqAlloc, Namespace: namespace, Name: name,
		Body: &replicated.SeqAlloc{Count: want, MinCount: least, Purpose: purpose, Make: name == madeOnUse}}
	in := uint64(0)
	if c.session != nil {
		in = c.session.id
	}
	install := func(r *replicated.Reply) {
		switch i := slices.IndexFunc(sequences, func(q made) bool { return q.name == name }); {
		case r.Code == replicated.OK:
			c.ranges = append(c.ranges, numbers{*r.Range, purpose, 0})
			c.useNumbers(2)
			if !c.w.rolling { // older members have no allocation history
				c.inspect(from(name, in, r, purpose), r.Range.Lo+int64(c.rnd.below(uint64(r.Range.Count)))*r.Range.Step)
			}
		case r.Code == replicated.CodeSeqNotFound && c.session != nil && c.session.alive() && i >= 0:
			c.session.create(&sequences[i], false)
		}
	}
	if s := c.session; s != nil {
		s.execute("allocate", cmd, install)
		return
	}
	attempts := 0
	c.request("allocate without a session", 0, func() (message, bool) {
		attempts++ // each executed attempt allocates a separate range
		return message{cmd: cmd}, attempts <= 3
	}, func(a *response, _ lease.Instant) { install(&a.reply) })
}

// useNumbers consumes up to n numbers from the client's ranges. A range outlives its session.
func (c *client) useNumbers(n int) {
	for ; n > 0 && len(c.ranges) > 0; n-- {
		g := &c.ranges[0]
		if c.useNumber(c.w.seen.ids, g); g.used == g.Count {
			c.ranges = c.ranges[1:]
		}
	}
}

// wallMillis returns the client's wall clock in Unix milliseconds. This clock can be stepped.
func (c *client) wallMillis() int64 {
	return (wallBegin + int64(c.instant().Wall)) / int64(time.Millisecond)
}

// useNumber consumes the next number of a range according to the range's purpose.
func (c *client) useNumber(b *idObserver, g *numbers) {
	i := g.Lo + g.used*g.Step
	g.used++
	switch g.purpose {
	case replicated.ForNumbers:
		b.use(c, &g.RangeReply, i)
	case replicated.ForUUIDs:
		b.useUUID(c, idgen.V8(uint64(i), g.Domain, uint32(g.SequenceID)))
	case replicated.ForUUID7s:
		c.millis = max(c.millis, c.wallMillis())
		u, err := idgen.V7(c.millis, uint64(i), g.Domain)
		if err != nil {
			b.w.fail("client %d failed to build a UUIDv7 from %d, domain %d: %v", c.number, i, g.Domain, err)
		}
		b.useUUID(c, u)
	}
}

// sequence creates, advances or deletes a random sequence.
func (w *world) sequence(s *clientSession, k replicated.Kind) {
	q := &sequences[w.act.intn(len(sequences))]
	if w.knows() {
		switch w.act.intn(6) {
		case 0, 1:
			q = &denseSequence
		case 2:
			q = &made{madeOnUse, replicated.SeqCreate{}}
		}
	}
	cmd := replicated.Command{Kind: k, Namespace: namespace, Name: q.name}
	what := "advance"
	switch k {
	case replicated.KindSeqCreate:
		s.create(q, w.chance(8))
		return
	case replicated.KindSeqAdvance:
		cmd.Body = &replicated.SeqAdvance{To: w.seen.ids.ahead(q.name, int64(w.act.intn(50))-2)}
	case replicated.KindSeqDelete:
		what = "delete"
	}
	s.execute(what, cmd, func(*replicated.Reply) {})
}

// create creates a sequence if it does not exist. If mistaken is set, it sends a conflicting
// definition.
func (s *clientSession) create(q *made, mistaken bool) {
	in := q.make
	if mistaken {
		in.Step = 2
	}
	s.execute("create", replicated.Command{Kind: replicated.KindSeqCreate, Namespace: namespace, Name: q.name, Body: &in}, func(*replicated.Reply) {})
}

// read queries a lock or a sequence.
func (c *client) read(q query) {
	what := "read a sequence"
	switch {
	case q.stale:
		what = "stale read"
	case q.lock != "":
		what = "read a lock"
	case q.origin != nil:
		what = "query a number's origin"
	}
	attempts := 0
	begun := c.w.now
	c.request(what, 0, func() (message, bool) {
		attempts++
		try := q
		try.floor = c.w.oracle.highestAck
		return message{read: &try}, attempts <= 5
	}, func(a *response, _ lease.Instant) {
		c.w.seen.read(c, &q, a, begun)
	})
}

// requestTimestamps requests n timestamps.
func (c *client) requestTimestamps(n int64) {
	attempts := 0
	c.request("timestamps", 0, func() (message, bool) {
		attempts++
		return message{count: n, floor: c.w.seen.ids.made.stamped}, attempts <= 5
	}, func(a *response, _ lease.Instant) {
		if a.stamps != nil {
			c.w.seen.ids.stamped(c, a.stamps)
		}
	})
}
