package sim

import (
	replicated "github.com/coordd/coordd/internal/machine"
)

// origin asks where a number, or a time of a worker, came from: the allocation history has to say what its entry did.
type origin struct {
	want  replicated.Origin // what the client was given, and by which entry
	which int64             // the number, or Unix milliseconds
}

// lookup looks into the allocation history of a state.
func (q *origin) lookup(v *replicated.View) (replicated.Origin, bool) {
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

// checkOrigin checks what the allocation history says at an index. It reaches back further than any run goes.
func (o *observer) checkOrigin(n *node, q *origin, got replicated.Origin, found bool) {
	want, at := q.want, n.machine.applied
	if want.TsHi != 0 {
		// Returned time is leased again: the newest rectangle that the node has applied counts.
		for _, s := range o.ids.pools[want.Name].slots[want.Worker].granted {
			if s.lo <= q.which && q.which < s.hi && (want.Index == 0 || s.index <= at) {
				want.Index, want.Session, want.TsLo, want.TsHi = s.index, s.session, s.lo, s.hi
			}
		}
	}
	if at < want.Index {
		if found {
			o.w.fail("node %d knows at %d whose %d of %q is, which entry %d gives: %+v", n.id, at, q.which, want.Name, want.Index, got)
		}
		return
	}
	got.Namespace, got.Owner, got.At, got.Wall = "", "", 0, 0
	if !found || got != want {
		o.w.fail("node %d says at %d (%v) that %d of %q is of %+v; it is of %+v", n.id, at, found, q.which, want.Name, got, want)
	}
}

// inspect asks where something came from that the client was given.
func (c *client) inspect(want replicated.Origin, which int64) {
	if c.rnd.chance(10) {
		c.read(query{origin: &origin{want, which}, stale: c.rnd.chance(4)})
	}
}

// from is what the allocation history has to say of a range.
func from(name string, session uint64, r *replicated.Reply, purpose replicated.Purpose) replicated.Origin {
	g := r.Range
	return replicated.Origin{Name: name, Index: r.Index, Session: session, Lo: g.Lo, Count: g.Count, Step: g.Step, SequenceID: g.SequenceID,
		Generation: g.Generation, Purpose: purpose}
}
