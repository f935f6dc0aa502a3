package sim

import (
	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/idgen"
)

// issued records the IDs that clients have generated, across all clusters. Each must be unique.
type issued struct {
	numbers    map[number]int // client that used each number
	confirmed  map[number]bool
	uuids      map[idgen.UUID]int
	snowflakes map[snowflake]int
	stamps     map[int64]bool
	stamped    int64 // highest timestamp returned to any client
}

// number is one number of a sequence.
type number struct {
	home                 int
	sequence, generation uint64
	number               int64
}

func newIssued() *issued {
	return &issued{numbers: map[number]int{}, confirmed: map[number]bool{}, uuids: map[idgen.UUID]int{}, snowflakes: map[snowflake]int{},
		stamps: map[int64]bool{}}
}

// use checks that a number comes from an allocated range and has not been used before.
func (b *idObserver) use(c *client, g *replicated.RangeReply, n int64) {
	q := b.sequences[g.SequenceID]
	if q == nil || g.Generation > q.generation || g.Generation == q.generation && !q.behind(n) {
		b.w.fail("client %d uses %d of sequence %d, generation %d, which was never allocated", c.number, n, g.SequenceID, g.Generation)
	}
	b.only(c, number{b.home(q), q.firstID, g.Generation, n})
}

// useDense checks that a number of a gapless sequence was confirmed and is unique.
func (b *idObserver) useDense(c *client, x *replicated.NumberReply) {
	q := b.sequences[x.SequenceID]
	key := number{b.home(q), q.firstID, x.Generation, x.Number}
	if !b.made.confirmed[key] {
		b.w.fail("client %d uses %d of sequence %d, which was never confirmed", c.number, x.Number, x.SequenceID)
	}
	b.only(c, key)
}

func (b *idObserver) only(c *client, n number) {
	if other, twice := b.made.numbers[n]; twice {
		b.w.fail("clients %d and %d both use %d of sequence %d, generation %d", other, c.number, n.number, n.sequence, n.generation)
	}
	b.made.numbers[n] = c.number
}

// useUUID checks that a UUID is unique.
func (b *idObserver) useUUID(c *client, u idgen.UUID) {
	if other, twice := b.made.uuids[u]; twice {
		b.w.fail("clients %d and %d both generate %s", other, c.number, u)
	}
	b.made.uuids[u] = c.number
	if u.Version() == 7 {
		b.w.operated("UUIDv7 generated")
	} else {
		b.w.operated("UUID generated")
	}
}
