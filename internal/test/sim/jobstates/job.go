package jobstates

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// job is the ground truth of one job, and acts as its hosts and its operator.
type job struct {
	w        *world
	name     string
	schedule *schedule
	mood     mood
	runs     []*run // in the order in which they became due
	attempt  *attempt
	waiting  []func() // starts that wait for the lock

	newest  *run // the latest run that has started, as far as the cluster can know
	failing bool // no latest run has succeeded since one failed
	// blind is set from an edit or a restore until the next start of a latest run. The cluster cannot
	// know the truth during that time.
	blind        bool
	blindUntil   time.Time // when the cluster must report a job that has not started since
	mayAlert     bool      // while blind, the cluster may still report an earlier problem
	restored     bool      // blind because of a restore
	unknownAfter time.Time // while restored, the deadline of the first run after the backup
	failingSince time.Time
	lastLeft     time.Time // when a run was last left behind
	backedUpAt   time.Time // of the restored backup
	epoch        int       // counts the restores
}

// mood holds the rates that apply for a while.
type mood struct {
	misses, failures float64
	alternates       bool // every second run has no start
	overruns         bool // an attempt may outlast the interval
}

// run is one unit of work that a schedule demands.
type run struct {
	schedule *schedule
	index    int
	time     time.Time
	deadline time.Time
	key      string

	done, failed bool
	startedAt    time.Time // of the first attempt
	leftAt       time.Time // when a later run started
	hidden       bool      // the run was due while the job was blind, or a restore lost its result
}

type attempt struct {
	run            *run // nil for a manual key
	key            string
	isLatest       bool
	session, fence uint64
}

type outcome int

const (
	succeeded outcome = iota
	failed
	lost
)

func (w *world) addJob(name string) {
	j := &job{w: w, name: name, schedule: pick(w, w.schedules...)}
	w.jobs = append(w.jobs, j)
	j.plan()
	if w.chance(0.75) { // the others stay healthy
		j.changeMood()
	}
	w.sometime(0.3, j.edit)
	for range 8 {
		w.sometime(0.5, j.backfill)
	}
}

func (j *job) changeMood() {
	w := j.w
	j.mood = mood{
		misses:     pick(w, 0, 0, 0, 0.03, 0.5, 1),
		failures:   pick(w, 0, 0, 0.03, 0.5, 1),
		alternates: w.chance(0.1),
		overruns:   w.chance(0.15),
	}
	if w.chance(0.4) {
		j.mood = mood{}
	}
	w.after(w.upTo(w.end.Sub(w.born)/2), j.changeMood)
}

// plan makes the next run of the schedule due, and lets the hosts start it.
func (j *job) plan() {
	w := j.w
	s := j.schedule
	at := s.next(w.now)
	w.at(at, func() {
		if j.schedule != s {
			return
		}
		j.plan()
		r := j.addRun(at)
		if w.chance(j.mood.misses) || j.mood.alternates && r.index%2 == 0 {
			return
		}
		for range 1 + w.rnd.IntN(3) {
			delay := w.anyScale(5 * time.Second)
			if s.kind == periodKeys {
				delay = w.upTo(s.step / 8)
			}
			wait := pick(w, 0, s.step/2, 3*s.step)
			w.after(delay, func() { j.startOnHost(r, wait) })
		}
	})
}

func (j *job) addRun(at time.Time) *run {
	s := j.schedule
	r := &run{schedule: s, index: len(j.runs), time: at, deadline: s.deadline(at), key: s.key(at)}
	j.runs = append(j.runs, r)
	j.w.at(later(r.deadline, j.w.now).Add(reportBound), func() { j.requireIfUnattempted(r) })
	return r
}

// startOnHost lets the leader select the key, as `lock run` does.
func (j *job) startOnHost(r *run, wait time.Duration) {
	w := j.w
	s := r.schedule
	if s != j.schedule {
		return
	}
	metadata := map[string]string{machine.JobKeyMetadata: r.key}
	request := &coorddv1.LockOnceRequest{Cron: s.cron, Timezone: s.zone}
	switch s.kind {
	case cronKeys:
		metadata[machine.JobCronMetadata] = s.cron
		metadata[machine.JobZoneMetadata] = s.zone
	case periodKeys:
		request.Per = durationpb.New(s.step)
	case dateKeys:
		request.Key = r.key
	}
	if key := w.read(verb.LockOnce, j.name, request).(*coorddv1.LockOnceReply).Key; key != r.key {
		w.fail("lock.once of %s returned the key %s, want %s", j.name, key, r.key)
	}
	epoch := j.epoch
	until := w.now.Add(wait)
	var try func()
	try = func() {
		if s == j.schedule && epoch == j.epoch && !w.now.After(until) && !j.start(r, metadata) {
			j.waiting = append(j.waiting, try)
		}
	}
	try()
}

// backfill starts an earlier run by its key, or the job with a key of the operator's choice.
func (j *job) backfill() {
	w := j.w
	if j.newest == nil || j.blind {
		return
	}
	var earlier []*run
	for _, r := range j.runs[max(0, j.newest.index-12):j.newest.index] {
		if !r.done && r.schedule == j.schedule && r.time.Before(j.newest.time) {
			earlier = append(earlier, r)
		}
	}
	if len(earlier) > 0 {
		r := pick(w, earlier...)
		j.start(r, map[string]string{machine.JobKeyMetadata: r.key})
	} else if j.schedule.kind != dateKeys && j.mood != (mood{}) {
		j.start(nil, map[string]string{machine.JobKeyMetadata: w.now.Format("manual-150405.000")})
	}
}

// start reports false if the lock is held.
func (j *job) start(r *run, metadata map[string]string) bool {
	w := j.w
	if r != nil && r.done || w.now.Before(w.hostsUpAt) {
		return true
	}
	if j.attempt != nil {
		return false
	}
	reply := w.apply(machine.Command{
		Kind: machine.KindLockTake, Namespace: namespace, Name: j.name, Secret: secret,
		Body: &machine.Take{TTL: machine.MaxTTL, Acquire: machine.Acquire{Mode: machine.Exclusive, Metadata: metadata}},
	})
	a := &attempt{run: r, key: metadata[machine.JobKeyMetadata], isLatest: j.noteStart(r)}
	if reply.Code == machine.CodeQuota {
		w.Events["quota rejection"]++
		j.noteEnd(a, false)
		return true
	}
	if reply.Code != machine.OK {
		w.fail("lock.take of %s returned %v, want OK", j.name, reply.Code)
	}
	a.session = reply.Session.ID
	a.fence = reply.Lock.Fence
	j.attempt = a
	longest := j.schedule.step / 2
	if j.mood.overruns {
		longest = min(pick(w, 4*j.schedule.step, 3*time.Hour), 20*time.Hour)
	}
	duration := pick(w, w.anyScale(longest), w.upTo(longest))
	result := succeeded
	if w.chance(j.mood.failures) || !a.isLatest && w.chance(0.3) {
		result = pick(w, failed, lost)
	}
	w.after(duration, func() { j.finish(a, result) })
	return true
}

var secret = machine.SecretHash{1}

func (j *job) finish(a *attempt, result outcome) {
	w := j.w
	if j.attempt != a {
		return
	}
	j.attempt = nil
	c := machine.Command{Namespace: namespace, Name: j.name, Session: a.session, Secret: secret, Seq: 2}
	switch result {
	case succeeded:
		c.Kind = machine.KindLockDone
		c.Body = &machine.Done{Fence: a.fence, Key: a.key, Keep: int64(30 * 24 * time.Hour)}
	case failed:
		c.Kind = machine.KindLockFail
		c.Body = &machine.Fail{Fence: a.fence, Reason: "command failed"}
	case lost:
		c = j.forceRelease(a)
	}
	w.mustApply(c)
	w.mustApply(machine.Command{Kind: machine.KindSessionClose, Namespace: namespace, Session: a.session, Secret: secret})
	j.noteEnd(a, result == succeeded)
	for _, try := range j.waiting {
		w.after(w.anyScale(time.Second), try)
	}
	j.waiting = nil
}

func (j *job) forceRelease(a *attempt) machine.Command {
	body := &machine.Force{Fence: a.fence, Now: true}
	return machine.Command{Kind: machine.KindLockForceRelease, Namespace: namespace, Name: j.name, Body: body}
}

// edit replaces the schedule on all hosts. The operator may run the new line at once.
func (j *job) edit() {
	w := j.w
	s := pick(w, w.schedules...)
	if s == j.schedule || s.kind == dateKeys || j.schedule.kind == dateKeys || j.newest == nil || j.blind {
		return
	}
	w.Events["edit"]++
	w.exact = false
	old := j.schedule
	j.becomeBlind(old.deadline(old.next(j.newest.time)), true)
	j.schedule = s
	j.plan()
	at := s.latest(w.now)
	isNew := !slices.ContainsFunc(j.runs, func(r *run) bool { return r.key == s.key(at) })
	if isNew && s.kind == cronKeys && s.next(at).Sub(w.now) > 10*time.Second && j.attempt == nil && w.chance(0.6) {
		w.Events["first run by hand"]++
		j.startOnHost(j.addRun(at), 0)
	}
}

// backUp returns the function that makes the model forget what a restore of this moment loses.
func (j *job) backUp() (restore func()) {
	before := *j
	before.backedUpAt = j.w.now
	troubled := j.failing || j.isLate() || j.blind || j.hasLeftRun()
	return func() {
		w := j.w
		j.epoch++
		j.backedUpAt = before.backedUpAt
		j.attempt = nil
		j.waiting = nil
		if before.attempt != nil { // its session expires
			w.mustApply(j.forceRelease(before.attempt))
		}
		for _, r := range j.runs {
			r.hidden = true
		}
		s := j.schedule
		known := before.newest != nil && before.newest.schedule == s && s.kind != dateKeys && before.attempt == nil
		j.becomeBlind(w.end, troubled || !known)
		j.newest = nil
		j.failing = before.failing
		j.failingSince = w.now
		j.restored = known
		if known {
			j.unknownAfter = s.deadline(s.next(before.newest.time))
			first := s.next(w.now)
			if s.kind == periodKeys { // the next period may have begun
				first = s.next(w.now.Add(150 * time.Second))
			}
			j.blindUntil = s.deadlineAfter(before.newest.time, first)
		}
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
