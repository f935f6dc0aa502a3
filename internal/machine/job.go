package machine

import (
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/locks"
)

// This file defines the job commands, and turns the holds of jobs into attempts.

// Keys of a job's hold metadata. The protocol defines the same names.
const (
	// JobKeyMetadata holds the job's key, and makes an exclusive hold an attempt.
	JobKeyMetadata = "once"
	// JobCronMetadata holds the cron expression.
	JobCronMetadata = "once.cron"
	// JobZoneMetadata holds the expression's time zone.
	JobZoneMetadata = "once.zone"
	// JobByTimeMetadata is "true" if the scheduled time alone identifies the run.
	JobByTimeMetadata = "once.by_time"
)

// isJob reports whether a hold is an attempt to run a job.
func isJob(h *locks.Hold) bool { return h.Metadata != nil && hasJobKey(h.Mode, h.Metadata) }

// hasJobKey ignores an invalid key, with which no job could complete.
func hasJobKey(mode Mode, metadata map[string]string) bool {
	key := metadata[JobKeyMetadata]
	return key != "" && mode == Exclusive && CheckKey(key) == ""
}

func runsByTime(h *locks.Hold) bool { return h.Metadata[JobByTimeMetadata] == "true" }

// StartsJob reports whether the command acquires a lock for a job. The leader proposes
// KindEnableJobs before the first such command once the version limit allows version.V040.
func (c *Command) StartsJob() bool {
	switch b := c.Body.(type) {
	case *Acquire:
		return hasJobKey(b.Mode, b.Metadata)
	case *Take:
		return hasJobKey(b.Mode, b.Metadata)
	case *AcquireAll:
		return hasJobKey(Exclusive, b.Metadata)
	}
	return false
}

// enableJobs starts the recording of attempts, including those that are already running.
func (m *Machine) enableJobs(*Command, uint64) Reply {
	m.jobs.enabled = true
	return m.ok()
}

// Fail is the command to release a lock like Release, and to report why the job failed.
type Fail struct {
	Fence       uint64
	HasExitCode bool
	ExitCode    int64
	Reason      string // up to MaxJobReasonBytes
}

func (b *Fail) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	f.bool(&b.HasExitCode)
	f.int(&b.ExitCode)
	f.string(&b.Reason)
	return f
}

// Size estimates the encoded size of the variable-length fields.
func (b *Fail) Size() int { return len(b.Reason) }

// failJob releases a lock and records the cause of the failure.
func (m *Machine) failJob(s *session, c *Command) Reply {
	if bad := CheckText("reason", c.Body.(*Fail).Reason, MaxJobReasonBytes); bad != "" {
		return m.fail(CodeBadRequest, "%s", bad)
	}
	return m.release(s, c)
}

// forgetJob deletes a job's record and keeps its marks. The reply counts the deleted records.
func (m *Machine) forgetJob(_ *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	reply := &LockReply{State: StateUnmarked}
	if m.removeJob(keyOf(c.Namespace, c.Name)) {
		reply.Entries = 1
	}
	return Reply{Index: m.index, Lock: reply}
}

// recordUnmark flags the completions that an unmark names, even if their marks have expired. A later
// start could otherwise mistake the missing mark for an expired one, and skip the run.
func (m *Machine) recordUnmark(lock string, u *Unmark) {
	r, exists := m.jobs.record(lock)
	if !exists || m.version < version.V060 {
		return
	}
	r.eachAttempt(func(a *JobAttempt) {
		if a.Outcome == OutcomeOK && (u.Key == "" || SameRun(u.Key, a.Key, u.ByTime)) {
			a.Unmarked = true
		}
	})
	m.jobBuf = r.encode(m.jobBuf)
	m.jobs.records.Set(lock, slices.Clone(m.jobBuf)) // the size and the index entries are unchanged
}

// startAttempt must be called for every new hold.
func (m *Machine) startAttempt(lock string, h *locks.Hold) {
	if isJob(h) {
		m.jobs.held.Set(lock, false)
	}
}

// cancelAttempts notes that a cancel arrived after a ticket's grant. The client will release the
// locks without running the job.
func (m *Machine) cancelAttempts(s *session, t *ticket) {
	// The gateway keeps the grant of a lock.take with a nonce, because a retry may run the job.
	kept := t.seq == TakeSeq && s.take != digest{}
	if !m.jobs.enabled || !t.holds() || kept {
		return
	}
	for i := range t.places() {
		lock, _ := t.place(i)
		if _, ok := m.jobs.held.Get(lock); ok {
			m.jobs.held.Set(lock, true)
		}
	}
}

// holdEnd describes how a hold ended.
type holdEnd struct {
	outcome JobOutcome
	reason  string
	command Body // a *Done or *Fail adds the holder's report
}

// endAttempt must be called whenever a live hold ends, and before that hold's mark is stored.
func (m *Machine) endAttempt(s *session, lock string, h *locks.Hold, end holdEnd) {
	if h.Metadata != nil { // inlined, so that a plain lock costs no call
		m.updateRecords(s, lock, h, end)
	}
}

// updateRecords updates the job or shard group to which an ended hold belongs.
func (m *Machine) updateRecords(s *session, lock string, h *locks.Hold, end holdEnd) {
	m.recordAttempt(s, lock, h, end)
	m.recordMemberEnd(lock, h, end.outcome == OutcomeLost)
}

func (m *Machine) recordAttempt(s *session, lock string, h *locks.Hold, end holdEnd) {
	if !isJob(h) {
		return
	}
	canceled, _ := m.jobs.held.Delete(lock)
	if !m.jobs.enabled {
		return
	}
	a := JobAttempt{
		Key:      h.Metadata[JobKeyMetadata],
		Owner:    s.owner,
		Fence:    h.Fence,
		Wall:     m.wall,
		Duration: m.now - h.Since,
		Outcome:  end.outcome,
		Reason:   TruncateJobReason(end.reason),
	}
	switch report := end.command.(type) {
	case *Done:
		a.Key = report.Key
	case *Fail:
		a.HasExitCode = report.HasExitCode
		a.ExitCode = report.ExitCode
		a.Reason = report.Reason
	default:
		// A report proves that the job ran despite a cancel.
		if canceled {
			return
		}
		// Released clients do not report that CheckJobStart rejected them.
		ns := keyNamespace(lock)
		if a.Outcome == OutcomeFailed && m.finished050() && m.markQuota(ns, m.markLimit(ns), 0) != "" {
			a.Reason += " at the quota of marks"
		}
	}
	if m.runMarked(lock, a.Key, runsByTime(h)) {
		return // the holder found the run completed, and skipped the job
	}
	m.addAttempt(lock, a, h.Metadata)
}

func (m *Machine) addAttempt(lock string, a JobAttempt, metadata map[string]string) {
	m.jobs.totals.count(a.Outcome)
	record, _ := m.jobs.record(lock)
	if m.finished050() {
		record.followRuns()
	}
	m.missed = append(m.missed, record.add(a, metadata, m.now)...)
	m.storeJob(lock, &record)
}

// reasonQuota is stored in records, and must not change.
const reasonQuota = "start rejected: QUOTA"

// recordRejection adds a failed attempt if a quota rejected the acquire of a job, and returns the
// reply. The caller has no hold whose release could report the cause.
func (m *Machine) recordRejection(c *Command, owner string, a *Acquire, r Reply) Reply {
	if r.Code != CodeQuota || !m.finished050() || !m.jobs.enabled || !hasJobKey(a.Mode, a.Metadata) {
		return r
	}
	lock := keyOf(c.Namespace, c.Name)
	key := a.Metadata[JobKeyMetadata]
	// Attempts do not overlap. A running attempt reports its own run, and a later run becomes overdue.
	_, running := m.jobs.held.Get(lock)
	done := m.runMarked(lock, key, a.Metadata[JobByTimeMetadata] == "true")
	if running || done || m.locks.Fence() >= locks.FenceLimit {
		return r
	}
	fence := m.locks.Fence() + 1 // identifies the attempt, and is granted to no holder
	m.locks.SetCounters(fence, m.locks.Arrivals())
	attempt := JobAttempt{Key: key, Owner: owner, Fence: fence, Wall: m.wall, Outcome: OutcomeFailed, Reason: reasonQuota}
	m.addAttempt(lock, attempt, a.Metadata)
	return r
}

// TruncateJobReason shortens reason to at most MaxJobReasonBytes of valid UTF-8.
func TruncateJobReason(reason string) string {
	return strings.ToValidUTF8(reason[:min(len(reason), MaxJobReasonBytes)], "")
}
