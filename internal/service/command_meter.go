package service

import "time"

// commandMeter measures how long each command of an entry takes, so that the work queues can
// attribute the time to its tenant. It is owned by the applier goroutine.
type commandMeter struct {
	began    time.Time
	ends     []time.Duration // of each command, since began; the first is the start
	consumed int
}

// start discards the previous entry's times. Only a leader needs new ones.
func (m *commandMeter) start(leader bool) bool {
	m.ends = m.ends[:0]
	m.consumed = 0
	if leader {
		m.began = time.Now()
	}
	return leader
}

// Mark implements machine.Meter.
func (m *commandMeter) Mark() { m.ends = append(m.ends, time.Since(m.began)) }

// consume returns the time of the next n commands, or 0 if they were not measured.
func (m *commandMeter) consume(n int) time.Duration {
	first := m.consumed
	m.consumed += n
	if m.consumed >= len(m.ends) {
		return 0
	}
	return m.ends[m.consumed] - m.ends[first]
}
