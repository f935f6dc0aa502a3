package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/client/lease"
)

// Clients run jobs only if seed%jobCycle is in jobSeeds. Other seeds consume no randomness for
// jobs, so changing the job workload does not invalidate the seeds recorded for other mutants.
const jobCycle = 22

var jobSeeds = []uint64{0, 5, 15, 16, 19}

// jobLock is reserved for jobs, so that many jobs get to run.
const jobLock = "job/0"

// jobKeys is short so that clients contend. One key is a prefix of another.
var jobKeys = []string{"day/1", "day/10", "day/2", "day/3"}

// job identifies a task that must run once.
type job struct{ lock, key string }

// useJobs makes a session run a job or an operation that may interfere with one.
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
			j.key = "" // all keys
		}
		s.execute("unmark", replicated.Command{Kind: replicated.KindLockUnmark, Namespace: namespace, Name: j.lock,
			Body: &replicated.Unmark{Key: j.key}}, func(*replicated.Reply) {})
	case k < 13:
		if f := w.seen.holderOf(j.lock); f != 0 && w.seen.fences[f].key.session != s.id {
			s.done("job completion under another holder's fence", j, f, func(*replicated.Reply) {})
		}
	default:
		w.reenter(s) // a re-entered hold cannot record a completion
	}
}

// once acquires the lock of a job unless the job is already complete.
func (w *world) once(s *clientSession, j job) {
	a := &replicated.Acquire{Mode: replicated.Exclusive}
	a.Wait, _ = w.drawWait()
	if a.Delay, a.MaxHold = w.ends(s); a.MaxHold > 0 {
		a.MaxHold = int64(w.between(10*time.Millisecond, 100*time.Millisecond)) // often expires mid-job
	}
	if w.chance(12) {
		a.Mode = replicated.Shared // deliberate misuse
	}
	s.checkJob(j, 0, func(seen *readResult) {
		if seen.found {
			w.operated("job found done")
		} else if !w.idle && s.alive() && len(s.tickets()) <= mostTickets {
			s.requestTicket("acquire for a job", replicated.Command{Kind: replicated.KindLockAcquire, Name: j.lock, Body: a}, j.lock).job = &j
		}
	})
}

// checkJob queries whether a job is complete and, given a fencing token, whether it may start.
func (s *clientSession) checkJob(j job, fence uint64, then func(*readResult)) {
	s.c.request("check a job's status", 0, func() (message, bool) {
		return message{read: &query{job: &j, fence: fence, floor: s.c.w.oracle.highestAck}}, s.alive()
	}, func(a *response, _ lease.Instant) { then(a.seen) })
}

// beginJob checks again while holding the lock, and runs the job if it is still incomplete.
func (h *hold) beginJob() {
	c, w := h.s.c, h.s.c.w
	h.s.checkJob(*h.job, h.Fence, func(seen *readResult) {
		switch {
		case seen.found:
			w.operated("job found done under its lock")
			h.unlock()
		case !seen.mayBegin:
			w.operated("job rejected")
			h.unlock()
		case h.held():
			w.seen.jobBegins(h)
			h.write()
			c.later(c.rnd.between(time.Millisecond, 150*time.Millisecond), h.endJob)
		}
	})
}

// endJob ends the job with success, failure or a client crash.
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
		w.operated("client died before job completion")
		c.crash()
		w.after(c.rnd.between(0, time.Second), c.start)
	default:
		h.done("job completion", h.job.key)
		if c.rnd.chance(4) {
			c.later(c.rnd.between(0, time.Second), h.doneLate)
		}
	}
}

// done releases the lock with a mark, or falls back to a plain release if that is
// rejected.
func (h *hold) done(what, key string) {
	h.s.core.Leave(&h.Hold)
	h.s.done(what, job{h.Name, key}, h.Fence, func(r *replicated.Reply) {
		if r.Code != replicated.OK {
			h.s.release(h.Name, h.Fence)
		}
	})
}

// doneLate reports completion under a hold that was already lost or released.
func (h *hold) doneLate() {
	s := h.s
	if s.alive() && !s.mayHoldUnder(h.Fence) {
		s.done("late job completion", *h.job, h.Fence, func(*replicated.Reply) {})
	}
}

// done requests a mark. The retention is short so that many records expire during a
// run.
func (s *clientSession) done(what string, j job, fence uint64, then func(*replicated.Reply)) {
	keep := replicated.MinKeep + int64(s.c.rnd.between(0, 3*time.Second))
	s.execute(what, replicated.Command{Kind: replicated.KindLockDone, Namespace: namespace, Name: j.lock,
		Body: &replicated.Done{Fence: fence, Key: j.key, Keep: keep}}, then)
}
