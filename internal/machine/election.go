package machine

// Proclaim is the command to set an election leader's value.
type Proclaim struct {
	Fence uint64
	Value []byte
}

func (b *Proclaim) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	f.bytes(&b.Value)
	return f
}

// Size estimates the encoded size of the variable-length fields.
func (b *Proclaim) Size() int { return len(b.Value) }

// CheckValue validates the value of an election candidate or leader. It returns the text of a
// TOO_LARGE error, or "" if the value is valid.
func CheckValue(value []byte) string {
	if len(value) > MaxValueBytes {
		return tooLarge("value", len(value), MaxValueBytes)
	}
	return ""
}

// proclaim sets an election leader's value.
func (m *Machine) proclaim(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	p := c.Body.(*Proclaim)
	if bad := CheckValue(p.Value); bad != "" {
		return m.fail(CodeTooLarge, "%s", bad)
	}
	key := keyOf(c.Namespace, c.Name)
	h, ok := m.locks.Hold(key, p.Fence)
	if !ok || !h.Live() || h.Session != s.id {
		return m.notHeld(s, p.Fence)
	}
	growth := textCharge(len(p.Value)) - textCharge(len(h.Value))
	if short := s.in.lacksBytes(growth); short != nil && !m.reservesValue(s.in, growth) {
		return m.overQuota(s.namespace, short)
	}
	s.in.bytes += growth
	s.in.holdBytes += growth
	s.in.valueBytes += int64(len(p.Value) - len(h.Value))
	h, _ = m.locks.SetValue(key, h.Fence, p.Value)
	m.recordTransition(key, holdTransition(TransitionProclaimed, s.owner, &h, ""), p.Value)
	return m.ok()
}
