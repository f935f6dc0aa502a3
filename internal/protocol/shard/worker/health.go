package worker

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

const (
	// healthPoll exceeds reportInterval, so that the other workers report a shared failure between
	// two checks.
	healthPoll = reportInterval + time.Second

	firstAbsence   = 30 * time.Second
	longestAbsence = 10 * time.Minute

	// A starting worker is on probation if its origin is in a crash loop.
	firstProbation   = 30 * time.Second
	longestProbation = 5 * time.Minute
)

var (
	errBroken = errors.New("most shards of this worker are failing")

	defaultName = regexp.MustCompile(`^(.*)\[\d+\](@.*)$`)
)

// Origin identifies a worker across restarts: a name of the form program[pid]@host loses its PID.
func Origin(name string) string { return defaultName.ReplaceAllString(name, "$1$2") }

// absence is a period without a slot, for a broken worker or a worker on probation. An absence
// outlasts a membership.
type absence struct {
	until     time.Duration
	reason    Status // zero unless the worker is broken
	completed int    // consecutive absences of a broken worker that ran to their end
}

type health struct {
	checking bool
	suspect  bool // the last check found that the worker should vacate its slot
}

// admit keeps a host in a crash loop from occupying a slot with each start.
func (m *membership) admit(slots []Holder) {
	if m.admitted {
		m.standBy(slots)
		return
	}
	origin := Origin(m.cfg.Name)
	siblings := slices.DeleteFunc(slices.Clone(slots), func(h Holder) bool {
		return m.hasOwnName(h) || Origin(h.Owner) != origin
	})
	m.awaitSiblings(siblings, slots)
}

// awaitSiblings waits until the other slot holders of the worker's origin have renewed or expired.
func (m *membership) awaitSiblings(siblings, slots []Holder) {
	silent := slices.DeleteFunc(siblings, func(before Holder) bool {
		i, ok := findSlot(slots, before.Number)
		return !ok || slots[i].Fence != before.Fence || slots[i].Expires > before.Expires
	})
	if len(silent) > 0 {
		m.after(max(joinPoll, quietTime(m.search.crowd)), func() {
			m.listSlots(func(slots []Holder) { m.awaitSiblings(silent, slots) })
		})
		return
	}
	// Another live entry in the first report may have become a crash while the worker waited.
	if m.hasLiveSibling() {
		m.refreshRecord(func(bool) { m.startProbation(slots) })
	} else {
		m.startProbation(slots)
	}
}

// hasLiveSibling reports whether the worker's origin has a live entry besides the worker's own.
func (m *membership) hasLiveSibling() bool {
	origin := Origin(m.cfg.Name)
	live := 0
	for _, e := range m.record.entries {
		if e.Origin == origin && !e.Crashed {
			live++
		}
	}
	return live > 1
}

// originCrashes counts the crashes of the worker's origin. The time of the last report is 0.
func (m *membership) originCrashes() shard.Crashes {
	entries := make([]shard.Entry, len(m.record.entries))
	for i, e := range m.record.entries {
		entries[i] = shard.Entry{
			Report:    shard.Report{Origin: e.Origin, Phase: shard.Phase(e.Phase), Broken: e.Broken},
			Since:     -int64(e.PhaseAge),
			Crashed:   e.Crashed,
			CrashedAt: -int64(e.CrashAge),
		}
	}
	return shard.CrashesOf(entries, Origin(m.cfg.Name), 0)
}

func (m *membership) startProbation(slots []Holder) {
	m.admitted = true
	crashes := m.originCrashes()
	if crashes.Looping() && m.othersSuffice(m.withoutRestarted(slots)) && !m.isPlannedRestart(slots) {
		delay := doubled(firstProbation, crashes.Count-shard.LoopCrashes, longestProbation)
		m.absence.until = m.now + delay
		m.log(Blocked, "shard worker crashed repeatedly; waiting before accepting shards",
			"crashes", crashes.Count, "delay", delay)
	}
	m.standBy(slots)
}

// withoutRestarted removes the slots that workers of this origin occupied after its latest crash.
// They are no more reliable than this worker, and the first of them would get all shards.
func (m *membership) withoutRestarted(slots []Holder) []Holder {
	origin := Origin(m.cfg.Name)
	crashAge := -time.Duration(m.originCrashes().Latest)
	survivors := map[string]bool{}
	for _, e := range m.record.entries {
		if !e.Crashed && e.Phase == Active && e.PhaseAge > crashAge {
			survivors[e.Name] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(slots), func(h Holder) bool {
		return !survivors[h.Owner] && Origin(h.Owner) == origin
	})
}

// isPlannedRestart reports whether a slot lingers under the worker's name, and no crash is recent
// enough to have left that slot. A probation would only keep the slot's shards idle.
func (m *membership) isPlannedRestart(slots []Holder) bool {
	crashed := slices.ContainsFunc(m.record.entries, func(e Entry) bool {
		return e.Crashed && e.Name == m.cfg.Name && e.CrashAge < m.cfg.Linger
	})
	return m.cfg.Linger > 0 && !crashed && slices.ContainsFunc(slots, m.hasOwnName)
}

// othersSuffice reports whether another slot holder is healthy, and the other caps cover the count.
func (m *membership) othersSuffice(slots []Holder) bool {
	broken := map[string]bool{}
	for _, e := range m.record.entries {
		if e.Broken && !e.Crashed {
			broken[e.Name] = true
		}
	}
	others := slices.DeleteFunc(slices.Clone(slots), m.hasOwnName)
	capacity := 0
	for _, seat := range seatsOf(others) {
		capacity += cmp.Or(seat.Cap, shard.MaxCount)
	}
	healthy := slices.ContainsFunc(others, func(h Holder) bool { return !broken[h.Owner] })
	return healthy && capacity >= m.cfg.Count
}

// standBy occupies a slot once the absence has ended, or the group needs the worker.
func (m *membership) standBy(slots []Holder) {
	a := &m.absence
	others := slots
	if m.now < a.until && !a.reason.Broken {
		others = m.withoutRestarted(slots)
	}
	if m.now < a.until && !m.record.rejected && m.othersSuffice(others) {
		if m.watch == nil {
			m.follow(m.standBy)
			m.pollRecord(m.watch)
			m.after(a.until-m.now, func() { m.handleSignal(Signaled{}) })
		}
		return
	}
	if m.now < a.until {
		*a = absence{} // the failure may be shared, so the next absence is short again
	} else if a.reason.Broken {
		a.completed++
		a.reason = Status{}
	}
	m.occupySlot(slots)
}

// pollRecord follows the health of the other workers for as long as w runs.
func (m *membership) pollRecord(w *watch) {
	m.after(healthPoll, func() {
		if m.watch == w {
			m.refreshRecord(func(bool) { m.pollRecord(w) })
		}
	})
}

// handleFailureChange reports the failures, and starts to check the health of a broken worker.
func (m *membership) handleFailureChange() {
	m.record.changed = true
	if !m.health.checking && m.stillBroken() {
		m.health.checking = true
		m.checkHealth()
	}
	m.reportIfDue()
}

// checkHealth vacates the slot if two consecutive checks find that other workers are healthier. One
// check is enough if the others stayed healthy throughout the last absence.
func (m *membership) checkHealth() {
	if !m.stillBroken() {
		m.health = health{}
		return
	}
	if m.now > m.absence.until+longestAbsence {
		m.absence.completed = 0
	}
	m.refreshRecord(func(fresh bool) {
		m.listSlots(func(slots []Holder) {
			holdsSlot := m.slotLock != 0 && m.signal != 0
			confirmed := m.health.suspect || m.absence.completed > 0
			m.health.suspect = fresh && holdsSlot && m.stillBroken() && m.othersSuffice(slots)
			if m.health.suspect && confirmed {
				m.vacate()
			} else {
				m.after(healthPoll, m.checkHealth)
			}
		})
	})
}

func (m *membership) vacate() {
	delay := doubled(firstAbsence, m.absence.completed, longestAbsence)
	m.log(Blocked, "most shards of this worker are failing; handing over all shards",
		"failing", m.tasks.failing, "shards", m.tasks.assigned, "delay", delay)
	m.absence.until = m.now + delay
	m.absence.reason = m.failures()
	m.health = health{}
	m.watch = nil
	m.releaseSlot(func() {
		if !m.leaving {
			m.listSlots(m.standBy)
		}
	})
	m.stopAll(errBroken)
	m.setPhase(Waiting)
}
