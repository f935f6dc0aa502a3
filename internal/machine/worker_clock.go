package machine

// AcceptClock makes the clock of its entry the highest one seen, if the operator's own, in Unix nanoseconds, is within a
// minute of it.
type AcceptClock struct {
	Clock int64
}

func (b *AcceptClock) fields(f fields, _ byte) fields {
	f.int(&b.Clock)
	return f
}

// TimestampWindow reserves the timestamps (Unix nanoseconds) below Hi for the leader that proposed it.
type TimestampWindow struct {
	Hi int64
}

func (b *TimestampWindow) fields(f fields, _ byte) fields {
	f.int(&b.Hi)
	return f
}

// operatorVerb carries out a command about IDs that needs no session: those of operators, and the leader's own.
func (m *Machine) operatorVerb(c *Command) Reply {
	if m.tooLate(c) {
		return m.deadlineExceeded()
	}
	switch c.Kind {
	case KindWorkerAcceptClock:
		seen := m.clock
		if err := m.clock.Accept(m.moment(), c.Body.(*AcceptClock).Clock); err != nil {
			return m.refuse(err)
		}
		m.stamps.Accept(seen, m.moment())
		return m.ok()
	case KindWorkerConfirm:
		if r, bad := m.badName(c); bad {
			return r
		}
		if err := m.pools.Confirm(keyOf(c.Namespace, c.Name), c.Body.(*WorkerConfirm).Floor, &m.clock, m.moment()); err != nil {
			return m.refuse(err)
		}
		return m.ok()
	case KindTimestampWindow:
		if err := m.stamps.Reserve(c.Body.(*TimestampWindow).Hi, &m.clock, m.moment()); err != nil {
			return m.refuse(err)
		}
		r := m.ok()
		r.Stamps = m.stamps.Hi
		return r
	}
	return m.fail(CodeInternal, "command kind %d is decoded and not handled", c.Kind)
}
