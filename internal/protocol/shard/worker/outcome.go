package worker

import (
	"strings"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

const (
	// A shard is failing after failureLimit failures in a row.
	failureLimit = 3

	// A running call clears the failures after proofFactor times the longest failed call, and after
	// at least shortestProof.
	proofFactor   = 3
	shortestProof = time.Minute

	// longService is the duration above which the first failed call counts as interrupted work.
	longService = time.Hour
)

// history holds the failures of one shard on this worker since the last success. A history outlasts
// the assignment and the membership, because neither a move nor a rejoin repairs anything.
type history struct {
	failures  int
	lastError string

	// The durations of the failed calls.
	first, longestRetry, last time.Duration

	leftAt time.Duration // when the shard was last unassigned
}

func (h *history) isFailing() bool { return h.failures >= failureLimit }

func (h *history) addFailure(text string, took time.Duration) {
	line, _, _ := strings.Cut(text, "\n")
	h.lastError = strings.ToValidUTF8(line[:min(len(line), shard.MaxErrorBytes)], "")
	h.last = took
	if h.failures == 0 {
		h.first = took
	} else {
		h.longestRetry = max(h.longestRetry, took)
	}
	h.failures++
}

// proof returns how long a call must run to clear the failures.
func (h *history) proof() time.Duration {
	longest := max(h.first, h.longestRetry)
	// A short outage that ends a month of service must not keep the shard failing for three months.
	if h.isFailing() && h.first > longService {
		longest = h.longestRetry
	}
	return max(shortestProof, proofFactor*longest)
}

// resumeHistory applies a shard's history to a new assignment. The history is obsolete once the
// shard has spent a proof on other workers, in addition to the longest absence of this one.
func (m *membership) resumeHistory(t *task) {
	if m.now-t.leftAt > longestAbsence+t.proof() {
		*t.history = history{}
	}
	if t.isFailing() {
		m.tasks.failing++
	}
}

// suspendHistory keeps the history of an unassigned shard out of the reports.
func (m *membership) suspendHistory(t *task) {
	t.leftAt = m.now
	if !t.isFailing() {
		return
	}
	m.tasks.failing--
	if until := m.now + shard.FailingHandover; until > m.tasks.handoverEnd {
		m.tasks.handoverEnd = until
		m.after(shard.FailingHandover, m.handleFailureChange)
	}
}

// countFailure requires an assigned task.
func (m *membership) countFailure(t *task, text string) {
	t.addFailure(text, m.now-t.began)
	t.hasFailed = true
	if t.failures == failureLimit {
		m.tasks.failing++
	}
	if t.isFailing() {
		m.handleFailureChange()
	}
}

// clearFailures requires an assigned task.
func (m *membership) clearFailures(t *task) {
	wasFailing := t.isFailing()
	*t.history = history{}
	if wasFailing {
		m.tasks.failing--
		m.handleFailureChange()
	}
}

// awaitProof clears the failures if the task's new call keeps running.
func (m *membership) awaitProof(t *task) {
	if t.failures == 0 || t.proofPending {
		return
	}
	// One timer serves all calls of the task, because a proof can outlast thousands of them.
	t.proofPending = true
	m.setTimer(min(shortestProof, t.began+t.proof()-m.now), func() {
		t.proofPending = false
		switch {
		case t.state != running:
		case m.now >= t.began+t.proof():
			m.clearFailures(t)
		default:
			m.awaitProof(t)
		}
	})
}

// failures returns a status without a phase.
func (m *membership) failures() Status {
	status := Status{Broken: m.tasks.broken(), Failing: m.tasks.failing}
	for _, t := range m.tasks.byShard {
		if len(status.Examples) == min(status.Failing, shard.MaxFailures) {
			break
		}
		if t != nil && t.assigned && t.isFailing() {
			status.Examples = append(status.Examples, Failure{Shard: t.shard, Error: t.lastError})
		}
	}
	if m.now < m.tasks.handoverEnd {
		status.Failing = max(status.Failing, 1)
	}
	return status
}

// stillBroken is like tasks.broken, but ignores the shards that may have recovered: those that have
// not failed since their assignment, and calls that have far outlasted the last failed call. After a
// shared outage, the first worker to clear its failures would otherwise get all shards.
func (m *membership) stillBroken() bool {
	if !m.tasks.broken() {
		return false
	}
	failing := 0
	for _, t := range m.tasks.byShard {
		if t == nil || !t.assigned || !t.isFailing() || !t.hasFailed {
			continue
		}
		recovering := t.state == running && m.now-t.began > 2*t.last+time.Second
		if !recovering {
			failing++
		}
	}
	return 2*failing > m.tasks.assigned
}
