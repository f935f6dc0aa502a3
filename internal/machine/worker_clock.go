package machine

// AcceptClock is the command to reset the highest observed wall clock to the entry's wall clock.
// Clock is the operator's clock in Unix nanoseconds, and must be within a minute of the entry's.
type AcceptClock struct {
	Clock int64
}

func (b *AcceptClock) fields(f fields, _ byte) fields {
	f.int(&b.Clock)
	return f
}

func (m *Machine) acceptClock(c *Command, _ uint64) Reply {
	if m.pastDeadline(c) {
		return m.deadlineExceeded()
	}
	seen := m.clock
	if err := m.clock.Accept(m.moment(), c.Body.(*AcceptClock).Clock); err != nil {
		return m.reject(err)
	}
	m.stamps.Accept(seen, m.moment())
	return m.ok()
}

// TimestampWindow is the command to reserve the timestamps below Hi (Unix nanoseconds) for the
// leader that proposed it.
type TimestampWindow struct {
	Hi int64
}

func (b *TimestampWindow) fields(f fields, _ byte) fields {
	f.int(&b.Hi)
	return f
}

func (m *Machine) reserveTimestamps(c *Command, _ uint64) Reply {
	if m.pastDeadline(c) {
		return m.deadlineExceeded()
	}
	if err := m.stamps.Reserve(c.Body.(*TimestampWindow).Hi, &m.clock, m.moment()); err != nil {
		return m.reject(err)
	}
	return Reply{Index: m.index, Stamps: m.stamps.Hi}
}
