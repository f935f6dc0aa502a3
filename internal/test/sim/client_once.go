package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/client/lease"
)

// Clients do jobs in the seeds that leave one of jobSeeds when divided by jobCycle. In the others nothing is drawn for jobs, so that
// a change to them leaves alone the seeds that are recorded for other guards.
const jobCycle = 22

var jobSeeds = []uint64{0, 5, 15, 16, 19}

// jobLock is taken for jobs alone, so that many of them get their turn.
const jobLock = "job/0"

// jobKeys are few, so that clients meet. One is the beginning of another.
var jobKeys = []string{"day/1", "day/10", "day/2", "day/3"}

// job is what is to be done once.
type job struct{ lock, key string }

// useJobs has a session do a job, or something that may get in the way of one.
func (w *world) useJobs(s *clientSession) {
	j := job{jobLock, jobKeys[w.act.intn(len(jobKeys))]}
	if w.chance(4) {
		j.lock = lockName(w.act.intn(len(lockNames)))
	}
	switch k := w.act.intn(16); {
	case k < 10:
		w.once(s, j)
	case !w.knows():
	case k < 12:
		if w.chance(6) {
			j.key = "" // all
		}
		s.execute("unmark", replicated.Command{Kind: replicated.KindLockUnmark, Namespace: namespace, Name: j.lock,
			Body: &replicated.Unmark{Key: j.key}}, func(*replicated.Reply) {})
	case k < 13:
		if f := w.seen.holderOf(j.lock); f != 0 && w.seen.fences[f].key.session != s.id {
			s.done("done under another's fence", j, f, func(*replicated.Reply) {})
		}
	default:
		w.reenter(s) // what is entered twice can't end with a mark
	}
}

// once asks for the lock of a job that has no mark.
func (w *world) once(s *clientSession, j job) {
	a := &replicated.Acquire{Mode: replicated.Exclusive}
	a.Wait, _ = w.drawWait()
	if a.Delay, a.MaxHold = w.ends(s); a.MaxHold > 0 {
		a.MaxHold = int64(w.between(10*time.Millisecond, 100*time.Millisecond)) // it often ends in the middle
	}
	if w.chance(12) {
		a.Mode = replicated.Shared // by mistake
	}
	s.checkJob(j, 0, func(seen *readResult) {
		if seen.found {
			w.operated("job found done")
		} else if !w.idle && s.alive() && len(s.tickets()) <= mostTickets {
			s.requestTicket("acquire for a job", replicated.Command{Kind: replicated.KindLockAcquire, Name: j.lock, Body: a}, j.lock).job = &j
		}
	})
}

// checkJob asks whether a job is done and, with a fence, whether it may begin.
func (s *clientSession) checkJob(j job, fence uint64, then func(*readResult)) {
	s.c.request("look at a job", 0, func() (message, bool) {
		return message{read: &query{job: &j, fence: fence, floor: s.c.w.oracle.highestAck}}, s.alive()
	}, func(a *response, _ lease.Instant) { then(a.seen) })
}

// beginJob looks once more, under the lock, and does the job if nobody has.
func (h *hold) beginJob() {
	c, w := h.s.c, h.s.c.w
	h.s.checkJob(*h.job, h.Fence, func(seen *readResult) {
		switch {
		case seen.found:
			w.operated("job found done under its lock")
			h.unlock()
		case !seen.mayBegin:
			w.operated("job refused")
			h.unlock()
		case h.held():
			w.seen.jobBegins(h)
			h.write()
			c.later(c.rnd.between(time.Millisecond, 150*time.Millisecond), h.endJob)
		}
	})
}

// endJob is what comes of the work: success, failure, or the death of its process.
func (h *hold) endJob() {
	c, w := h.s.c, h.s.c.w
	switch {
	case !h.held():
		h.doneLate()
	case c.rnd.chance(4):
		w.operated("job failed")
		h.s.core.Leave(&h.Hold)
		h.s.release(h.Name, h.Fence)
	case w.faulty && c.rnd.chance(16):
		w.operated("died before the mark")
		c.crash()
		w.after(c.rnd.between(0, time.Second), c.start)
	default:
		h.done("done", h.job.key)
		if c.rnd.chance(4) {
			c.later(c.rnd.between(0, time.Second), h.doneLate)
		}
	}
}

// done gives the lock back with a mark, or without one if that is refused.
func (h *hold) done(what, key string) {
	h.s.core.Leave(&h.Hold)
	h.s.done(what, job{h.Name, key}, h.Fence, func(r *replicated.Reply) {
		if r.Code != replicated.OK {
			h.s.release(h.Name, h.Fence)
		}
	})
}

// doneLate says that the job is done under a hold that was lost or given back.
func (h *hold) doneLate() {
	s := h.s
	if s.alive() && !s.mayHoldUnder(h.Fence) {
		s.done("done too late", *h.job, h.Fence, func(*replicated.Reply) {})
	}
}

// done asks for a mark, which is kept so briefly that many end within a run.
func (s *clientSession) done(what string, j job, fence uint64, then func(*replicated.Reply)) {
	keep := replicated.MinKeep + int64(s.c.rnd.between(0, 3*time.Second))
	s.execute(what, replicated.Command{Kind: replicated.KindLockDone, Namespace: namespace, Name: j.lock,
		Body: &replicated.Done{Fence: fence, Key: j.key, Keep: keep}}, then)
}
