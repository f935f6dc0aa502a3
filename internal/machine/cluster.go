package machine

import "math"

// Init carries the random values chosen by the cluster's first leader.
type Init struct {
	Domain uint16 // 1 to 32,767; see NewDomain
}

func (b *Init) fields(f fields, _ byte) fields {
	f.domain(&b.Domain)
	return f
}

// init sets the cluster's ID domain unless it is already set.
func (m *Machine) init(c *Command, _ uint64) Reply {
	in := c.Body.(*Init)
	if in.Domain == 0 || in.Domain > math.MaxInt16 {
		return m.fail(CodeBadRequest, "invalid domain %d: must be between 1 and %d", in.Domain, math.MaxInt16)
	}
	if m.domain == 0 {
		m.domain = in.Domain
	}
	return m.ok()
}

// lowestPortableDomain is the lowest ID domain whose UUIDs all fit MariaDB's UUID type. MariaDB
// rejects a version 8 UUID whose octet 8 is 0x80. That octet holds the variant, the number's low
// four bits and the domain's top two bits, so a lower domain produces it for every 16th number.
const lowestPortableDomain = 1 << 14

// NewDomain maps a random number to the domain of a new cluster: 16,384 to 32,767. Higher domains
// are reserved for restored clusters.
func NewDomain(random uint16) uint16 { return lowestPortableDomain + random%lowestPortableDomain }

// Serving announces that the leader is reachable. ElectionTimeout determines how long clients may
// need to find a new leader.
type Serving struct {
	ElectionTimeout int64
}

func (b *Serving) fields(f fields, _ byte) fields {
	f.int(&b.ElectionTimeout)
	return f
}

// serve resumes expiry. It first extends each live session by a grace period for finding the
// leader, to at most two TTLs after the session's last renewal.
func (m *Machine) serve(c *Command, _ uint64) Reply {
	in := c.Body.(*Serving)
	if in.ElectionTimeout < 0 {
		return m.fail(CodeBadRequest, "invalid election timeout %d: must not be negative", in.ElectionTimeout)
	}
	var late []*session
	m.sessions.Scan(func(_ uint64, s *session) bool {
		if m.graceDeadline(s, in.ElectionTimeout) > s.deadline {
			late = append(late, s)
		}
		return true
	})
	for _, s := range late {
		s = m.edit(s)
		m.setDeadline(s, m.graceDeadline(s, in.ElectionTimeout))
	}
	m.serving = true
	m.endDue()
	return m.ok()
}

func (m *Machine) graceDeadline(s *session, electionTimeout int64) int64 {
	grace := min(s.ttl, after(after(electionTimeout, electionTimeout), s.ttl/keepalivesPerTTL))
	return min(after(m.now, grace), after(s.renewed, 2*s.ttl))
}

// stopServing suspends expiry.
func (m *Machine) stopServing(*Command, uint64) Reply {
	m.serving = false
	return m.ok()
}

// tick does nothing, because Apply has already advanced the time.
func (m *Machine) tick(*Command, uint64) Reply { return m.ok() }
