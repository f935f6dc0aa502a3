package sim

import (
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
)

// marksVersion is the first command version that supports marks.
const marksVersion = 6

// seenMark is a mark, derived from commands and time independently of the state
// machine.
type seenMark struct {
	job
	session, fence uint64
	until          int64
	from, to       uint64 // indexes that created and ended it; to is 0 while it exists
}

func (k *seenMark) existsAt(index uint64) bool { return k.from <= index && (k.to == 0 || index < k.to) }

// markAt returns a job's mark at an index, or nil.
func (o *observer) markAt(j job, index uint64) *seenMark {
	for _, k := range slices.Backward(o.allMarks) {
		if k.job == j && k.existsAt(index) {
			return k
		}
	}
	return nil
}

// endMarks ends the matching marks at the current entry and returns their number.
func (o *observer) endMarks(why string, ends func(*seenMark) bool) (n uint64) {
	for _, k := range o.marks {
		if ends(k) {
			k.to = o.applied
			n++
			o.w.operated(why)
		}
	}
	o.marks = slices.DeleteFunc(o.marks, func(k *seenMark) bool { return k.to != 0 })
	return n
}

// beforeMarks expires marks and checks that an entry that affects them has a version
// that supports them.
func (o *observer) beforeMarks(e *raft.Entry, cmds []replicated.Command) {
	o.endMarks("mark expired", func(k *seenMark) bool { return k.until <= o.upTo })
	for i := range cmds {
		if (replicated.As[*replicated.Done](cmds[i].Body) != nil || replicated.As[*replicated.Unmark](cmds[i].Body) != nil) && e.Data[0] < marksVersion {
			o.w.fail("entry %d affects marks but has version %d, which does not support them", e.Index, e.Data[0])
		}
	}
}

// mayMark returns the expected reply code for completing a job under a hold, and a description of
// the hold's state.
func (o *observer) mayMark(lock string, fence uint64) (replicated.Code, string) {
	switch g := o.fences[fence]; {
	case g.lock != lock || !o.holdExists(fence) || o.over[fence]:
		return replicated.CodeNotHeld, "over"
	case o.isLost(lock, fence):
		return replicated.CodeNotHeld, "lost"
	case g.mode != replicated.Exclusive:
		return replicated.CodeBadRequest, "not exclusive"
	case *g.inside() > 1:
		return replicated.CodeBadRequest, "entered twice"
	}
	return replicated.OK, "live and exclusive"
}

// done checks the reply to the first execution of a lock.done. v is the state after its entry.
func (o *observer) done(v replicated.Reader, s *seenSession, c *replicated.Command, r *replicated.Reply) {
	w, j, f := o.w, job{c.Name, c.Body.(*replicated.Done).Key}, c.Body.(*replicated.Done).Fence
	due, how := o.mayMark(j.lock, f)
	if o.fences[f].key.session != s.id {
		due, how = replicated.CodeNotHeld, "another's"
	}
	if r.Code != due {
		w.fail("entry %d returns %s to session %d for completing %v under hold %d, which is %s", o.index, r.Code, s.id, j, f, how)
	}
	if w.operated("job completion under a hold that is " + how); due != replicated.OK {
		return
	}
	k := o.markAt(j, o.index)
	if k == nil {
		k = &seenMark{job: j, session: s.id, fence: f, until: o.now + c.Body.(*replicated.Done).Keep, from: o.index}
		o.marks, o.allMarks = append(o.marks, k), append(o.allMarks, k)
		if w.rolling {
			w.operated("job completed after an upgrade")
		}
	} else {
		w.operated("completion of an already completed job")
	}
	if r.Lock.Fence != k.fence {
		w.fail("entry %d marks %v under fence %d; entry %d already marked it under %d", o.index, j, r.Lock.Fence, k.from, k.fence)
	}
	if info, _ := v.Lock(namespace, j.lock); slices.ContainsFunc(info.Holders, func(h replicated.HolderInfo) bool { return h.Fence == f }) {
		w.fail("entry %d marks %v but does not release hold %d", o.index, j, f)
	}
	o.gone(o.fences[f], f)
}

func (o *observer) unmarked(c *replicated.Command, r *replicated.Reply) {
	u := c.Body.(*replicated.Unmark)
	key := u.Key
	n := o.endMarks("mark deleted", func(k *seenMark) bool {
		return k.lock == c.Name && (key == "" || k.key == key || o.jobs.unmarksByTime(u, k.key))
	})
	if r.Code != replicated.OK || r.Lock.Entries != n {
		o.w.fail("entry %d should delete %d marks of %s for key %q, but returns %s %+v", o.index, n, c.Name, key, r.Code, r.Lock)
	}
}

// sameMarks checks that a state has exactly the marks that existed at an index.
func (o *observer) sameMarks(what string, v replicated.Reader, index uint64) {
	known, n := o.marks, uint64(0)
	if index < o.applied {
		known = o.allMarks
	}
	for _, k := range known {
		if !k.existsAt(index) {
			continue
		}
		n++
		if got, _ := v.Mark(namespace, k.lock, k.key); got.Fence != k.fence || got.Session != k.session || got.Until != k.until {
			o.w.fail("%s at %d lacks the mark of %v under fence %d, which lasts until %v; got %+v", what, index, k.job, k.fence, time.Duration(k.until), got)
		}
	}
	if has := v.Marks(namespace, "", "", 0); uint64(len(has)) != n {
		o.w.fail("%s at %d has %d marks; want %d: %+v", what, index, len(has), n, has)
	}
}

// readJob reads a job's status as the service does.
func (n *node) readJob(q *query, s *readResult) {
	v := n.machine.service.Live()
	if _, s.found = v.Mark(namespace, q.job.lock, q.job.key); !s.found && q.fence != 0 {
		_, bad := v.CheckJobStart(namespace, q.job.lock, q.fence)
		s.mayBegin = bad == ""
	}
	n.w.seen.checkJobRead(n, q, s)
	if s.mayBegin && n.commandVersion() < marksVersion {
		n.w.operated("job completion unsupported by a member")
		s.mayBegin = false
	}
}

// checkJobRead checks that a read saw the mark as of its index, and lets a job start
// only if it could be completed.
func (o *observer) checkJobRead(n *node, q *query, s *readResult) {
	at := n.machine.applied
	if k := o.markAt(*q.job, at); s.found != (k != nil) {
		o.w.fail("node %d reads at %d that %v is done: %v; its mark is %+v", n.id, at, *q.job, s.found, k)
	}
	// The observer does not keep enough history of earlier holds.
	if s.found || q.fence == 0 || at != o.applied {
		return
	}
	if code, how := o.mayMark(q.job.lock, q.fence); s.mayBegin != (code == replicated.OK) {
		o.w.fail("node %d reads at %d that %v may start: %v; hold %d is %s", n.id, at, *q.job, s.mayBegin, q.fence, how)
	}
}

// jobBegins checks that a completed job does not start again, except where only fencing tokens
// provide safety.
func (o *observer) jobBegins(h *hold) {
	o.w.operated("job started")
	if k := o.markAt(*h.job, o.applied); k != nil && !o.excused(h) && !o.w.opt.unproven {
		o.w.fail("client %d starts %v under fence %d; entry %d already marked it under %d", h.s.c.number, *h.job, h.Fence, k.from, k.fence)
	}
}
