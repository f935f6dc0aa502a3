package machine

// Proclaim sets the value of a leader's hold.
type Proclaim struct {
	Fence uint64
	Value []byte
}

func (b *Proclaim) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	f.bytes(&b.Value)
	return f
}

// Size estimates the bytes of variable length in a log entry.
func (b *Proclaim) Size() int { return len(b.Value) }

// CheckValue returns what is wrong with the value of a candidate or a leader. It is TOO_LARGE.
func CheckValue(value []byte) string {
	if len(value) > MaxValueBytes {
		return tooLarge("value", len(value), MaxValueBytes)
	}
	return ""
}

// proclaim sets the value of a leader's hold.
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
	h, _ = m.locks.SetValue(key, h.Fence, p.Value)
	m.recordTransition(key, ofHold(TransitionProclaimed, s.owner, &h, ""), p.Value)
	return m.ok()
}
