package machine

import (
	"slices"

	"github.com/coordd/coordd/pkg/idgen"
)

// Preview keeps a request that is rejected or changes nothing out of a newer entry version, which an
// older release could not read. The state must be current, and stays unchanged.
//
// If no command would have an effect, Preview returns their replies. Otherwise it returns the
// commands to propose, which may be equivalents of an older version.
func (m *Machine) Preview(cs []Command, at idgen.Moment) (replies []Reply, propose []Command) {
	// The scratch machine has copy-on-write tables, but shares the namespace counters of sessions.
	scratch := New()
	scratch.state = *m.View().s
	scratch.jobs.evictable = m.jobs.evictable.Copy()
	scratch.members = m.members // no previewed command ends a hold
	scratch.now = max(m.now, at.Now)
	scratch.wall = at.Wall
	for i := range cs {
		reply, idle := scratch.preview(&cs[i])
		if !idle {
			return nil, cs
		}
		replies = append(replies, reply)
	}
	// An unmark must still use up its seq, or a late duplicate could delete a later mark.
	if !slices.ContainsFunc(cs, isUnmark) {
		return replies, nil
	}
	propose = slices.Clone(cs)
	for i := range propose {
		if u := As[*Unmark](propose[i].Body); u != nil {
			propose[i].Body = &Unmark{Key: u.Key}
		}
	}
	return nil, propose
}

func isUnmark(c Command) bool { return c.Kind == KindLockUnmark }

// preview reports whether a command has no effect.
func (m *Machine) preview(c *Command) (reply Reply, idle bool) {
	var s *session
	if c.Session != 0 || kinds[c.Kind].direct == nil {
		if s, reply = m.authorize(c); s == nil {
			return reply, true
		}
		if c.RequestsGuestSeq() || s.stale(c.Seq) || s.cacheOf(c.Seq).find(c.Seq) != nil {
			return Reply{}, false // the reply depends on the session's history
		}
	}
	if preview := kinds[c.Kind].preview; preview != nil {
		return preview(m, s, c)
	}
	return Reply{}, false
}

func (m *Machine) previewFence(_ *session, c *Command) (reply Reply, idle bool) {
	before := m.locks.Fence()
	reply = m.advanceFence(c, 0)
	return reply, m.locks.Fence() == before
}

func (m *Machine) previewQuota(_ *session, c *Command) (reply Reply, idle bool) {
	ns := c.Body.(*QuotaSet).Namespace
	before := m.quotas.own(ns)
	reply = m.setQuota(c, 0)
	return reply, m.quotas.own(ns) == before
}

func (m *Machine) previewDeletion(s *session, c *Command) (reply Reply, idle bool) {
	reply, _ = m.applyRequest(s, c, 0)
	return reply, reply.Code != OK || reply.Lock.Entries == 0
}
