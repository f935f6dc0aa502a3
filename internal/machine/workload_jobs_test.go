package machine

import "time"

// workloadJobs includes a name that other commands also use.
var workloadJobs = []string{"x", "jobs/1", "jobs/2", "jobs/3"}

// jobVerb starts a job, ends one of the session's jobs, or deletes records.
func (w *workload) jobVerb(c *Command, s *session) {
	key := []string{"k", hourlyKey, dailyKey, periodKey, secondKey}[w.pick(5)]
	name := workloadJobs[w.pick(len(workloadJobs))]
	next := jobCommand(name, key, JobByTimeMetadata, []string{"", "true"}[w.pick(2)],
		JobCronMetadata, []string{"", "@hourly"}[w.pick(2)], JobZoneMetadata, "UTC")
	next.Body.(*Acquire).Delay = int64(w.pick(4)/3) * int64(time.Second)
	next.Body.(*Acquire).MaxHold = int64(w.pick(4)/3) * int64(time.Second)
	switch w.pick(20) {
	case 0:
		next = Command{Kind: KindJobForget, Name: name}
	case 1:
		next = Command{Kind: KindLockUnmark, Name: name, Body: &Unmark{Key: key, ByTime: true}}
	case 2:
		next = Command{Kind: KindLockAcquireAll, Body: &AcquireAll{Names: workloadJobs[2:], Acquire: *next.Body.(*Acquire)}}
	default:
		for _, name := range workloadJobs {
			if h, ok := w.m.locks.FirstHold(keyOf("ns", name)); ok && h.Session == s.id {
				done := doneCommand(name, h.Metadata[JobKeyMetadata], h.Fence, 20*time.Second)
				next = []Command{done, done, failCommand(name, h.Fence, "error"), cancelCommand(name, h.Ticket)}[w.pick(4)]
			}
		}
	}
	c.Kind = next.Kind
	c.Name = next.Name
	c.Body = next.Body
}
