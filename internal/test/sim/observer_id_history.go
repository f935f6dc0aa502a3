package sim

import (
	replicated "github.com/coordd/coordd/internal/machine"
)

// origin is a query to the allocation history for a number or a worker timestamp. The result must
// match the entry that allocated it.
type origin struct {
	want  replicated.Origin // the client's allocation and its entry
	which int64             // the number, or Unix milliseconds
}

// lookup runs the query against a state's allocation history.
func (q *origin) lookup(v replicated.Reader) (replicated.Origin, bool) {
	o := &q.want
	switch {
	case o.TsHi != 0:
		return v.WhoseWorker(namespace, o.Name, o.Worker, q.which)
	case o.Purpose == replicated.ForUUIDs:
		return v.WhoseUUID(namespace, uint32(o.SequenceID), q.which)
	case o.Purpose == replicated.ForUUID7s:
		return v.WhoseUUID7(namespace, q.which)
	}
	return v.Whose(namespace, o.Name, o.SequenceID, o.Generation, q.which)
}

// checkOrigin checks the result of an allocation history query. The history's retention is longer
// than any run.
func (o *observer) checkOrigin(n *node, q *origin, got replicated.Origin, found bool) {
	want, at := q.want, n.machine.applied
	if want.TsHi != 0 {
		// Returned time can be leased again, so use the newest rectangle that the node has applied.
		for _, s := range o.ids.pools[want.Name].slots[want.Worker].granted {
			if s.lo <= q.which && q.which < s.hi && (want.Index == 0 || s.index <= at) {
				want.Index, want.Session, want.TsLo, want.TsHi = s.index, s.session, s.lo, s.hi
			}
		}
	}
	if at < want.Index {
		if found {
			o.w.fail("node %d reports at %d an origin for %d of %q, which only entry %d allocates: %+v", n.id, at, q.which, want.Name, want.Index, got)
		}
		return
	}
	got.Namespace, got.Owner, got.At, got.Wall = "", "", 0, 0
	if !found || got != want {
		o.w.fail("node %d reports at %d (found: %v) that %d of %q comes from %+v; want %+v", n.id, at, found, q.which, want.Name, got, want)
	}
}

// inspect occasionally queries the origin of an allocation.
func (c *client) inspect(want replicated.Origin, which int64) {
	if c.rnd.chance(10) {
		c.read(query{origin: &origin{want, which}, stale: c.rnd.chance(4)})
	}
}

// from returns the expected allocation history record for a range.
func from(name string, session uint64, r *replicated.Reply, purpose replicated.Purpose) replicated.Origin {
	g := r.Range
	return replicated.Origin{Name: name, Index: r.Index, Session: session, Lo: g.Lo, Count: g.Count, Step: g.Step, SequenceID: g.SequenceID,
		Generation: g.Generation, Purpose: purpose}
}
