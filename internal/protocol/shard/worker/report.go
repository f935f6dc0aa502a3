package worker

import (
	"slices"
	"time"
)

const (
	// reportInterval is the shortest time between two reports of changed failures.
	reportInterval = 5 * time.Second
	// reportRetry is how long a worker proceeds without the record after a rejected report.
	reportRetry = time.Minute
)

// record is the worker's side of the group's record. At most one report is in flight.
type record struct {
	phase   Phase
	entries []Entry // from the last accepted report

	enabled  bool  // the proposal of the count is complete
	mayExist bool  // the cluster may have an entry for the session
	rejected bool  // the cluster rejected the last report
	failure  error // why the cluster last failed to store a report, if not for the count
	inFlight bool
	changed  bool   // the failures may differ from stored
	stored   Status // zero if unknown
	sentAt   time.Duration
	retryAt  time.Duration
	readers  []func(fresh bool) // wait for the next report
}

func (m *membership) setPhase(phase Phase) {
	m.record.phase = phase
	m.reportIfDue()
}

// refreshRecord updates m.record.entries. fresh is false if the record is unavailable.
func (m *membership) refreshRecord(next func(fresh bool)) {
	m.record.readers = append(m.record.readers, next)
	m.reportIfDue()
}

func (m *membership) reportIfDue() {
	r := &m.record
	if !r.enabled || r.inFlight || m.closing || m.leaving && !r.mayExist {
		return
	}
	readers := r.readers
	r.readers = nil
	notify := func(fresh bool) {
		for _, next := range readers {
			if !m.leaving {
				next(fresh)
			}
		}
	}
	if m.now < r.retryAt {
		notify(false)
		return
	}
	due := len(readers) > 0 || r.phase != r.stored.Phase
	if !due && r.changed && m.now >= r.sentAt+reportInterval {
		r.changed = false
		due = !m.status().equal(r.stored)
	}
	if due {
		m.sendReport(func(result Result) { notify(result.Code == OK) })
	}
}

// sendReport sends the worker's status, and calls next unless the worker is leaving.
func (m *membership) sendReport(next func(Result)) {
	status := m.status()
	m.record.inFlight = true
	m.record.changed = false
	m.record.sentAt = m.now
	m.after(reportInterval, m.reportIfDue)
	id := m.expect(func(result Result) {
		m.handleReportResult(status, result)
		if !m.leaving {
			next(result)
		}
		m.reportIfDue()
	})
	m.emit(Report{ID: id, Session: m.memberSession, Status: status})
}

func (m *membership) handleReportResult(sent Status, result Result) {
	r := &m.record
	r.inFlight = false
	r.stored = Status{}
	m.noteOutage(result)
	backoff := reportRetry
	switch result.Code {
	case OK:
		r.stored = sent
		r.entries = result.Entries
		r.mayExist = true
		r.rejected = false
		r.failure = nil
		r.retryAt = 0
		return
	case Transient:
		r.mayExist = true
		backoff = reportInterval
	case Expired:
		r.mayExist = false
		m.leave(result.Err)
	case Mismatch, Reserved:
		r.rejected = true
	default:
		r.rejected = true
		r.entries = nil
		r.failure = result.Err
		m.warnOfFailedReport()
	}
	r.retryAt = m.now + backoff
	m.setTimer(backoff, m.reportIfDue)
}

// warnOfFailedReport warns once, and only if the worker continues. A worker whose count or name is
// rejected prints that error alone, as scripts expect of `shard run -o json`.
func (m *membership) warnOfFailedReport() {
	if err := m.record.failure; err != nil && m.countAgreed && !m.warnedRecord && !m.leaving {
		m.warnedRecord = true
		m.warn("failed to report the health of a shard worker; continuing without reports", "error", err)
	}
}

func (m *membership) status() Status {
	status := m.failures()
	if m.record.phase == Waiting {
		status = m.absence.reason
	}
	status.Phase = m.record.phase
	return status
}

func (s Status) equal(other Status) bool {
	return s.Broken == other.Broken && s.Failing == other.Failing && slices.Equal(s.Examples, other.Examples)
}
