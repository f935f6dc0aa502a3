package machine

import "github.com/coordd/coordd/pkg/idgen"

// moment returns the time of the entry being applied. Its wall clock is from the last entry that
// carried one.
func (m *Machine) moment() idgen.Moment { return idgen.Moment{Now: m.now, Wall: m.wall} }

// WorkerAcquire is the command to lease a worker ID. Workers is the pool size; 0 means the existing
// size, or 1,024 for a new pool. Window is the lease window in nanoseconds and defaults to 10 s.
type WorkerAcquire struct {
	Workers uint32
	Window  int64
	First   int64 `json:",omitzero"` // length of the first window; defaults to Window
}

func (b *WorkerAcquire) fields(f fields, _ byte) fields {
	f.uint32(&b.Workers)
	f.int(&b.Window)
	return f
}

// WorkerLease identifies a lease to extend or release.
type WorkerLease struct {
	Worker uint32
	Lease  uint64
	// UnusedFrom is the start of the unused part of the window, in milliseconds. A release returns
	// that part to the pool; 0 returns nothing.
	UnusedFrom int64 `json:",omitzero"`
}

func (b *WorkerLease) fields(f fields, _ byte) fields {
	f.uint32(&b.Worker)
	f.uint(&b.Lease)
	return f
}

// leaseHolder identifies the process that holds a worker lease. The session only deduplicates the
// commands; the lease outlives the session.
func (s *session) leaseHolder() idgen.Holder {
	return idgen.Holder{Session: s.id, Generation: s.generation, Owner: s.owner}
}

func (m *Machine) acquireWorker(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	key, a := keyOf(c.Namespace, c.Name), c.Body.(*WorkerAcquire)
	before := m.pools.Len()
	if r, ok := m.poolQuota(c.Namespace, key); !ok {
		return r
	}
	if short := m.workerShortage(s.in, key); short != nil {
		return m.overQuota(s.namespace, short)
	}
	charged := m.poolBytes(key)
	request := idgen.Ask{Workers: a.Workers, Window: a.Window, First: a.First, Holder: s.leaseHolder()}
	g, err := m.pools.Acquire(key, request, &m.clock, m.moment())
	s.in.chargeRecord(m.poolBytes(key) - charged)
	if m.pools.Len() > before {
		m.space(c.Namespace).pools++
	}
	return m.rectangleReply(s, c, g, err)
}

func (m *Machine) extendWorker(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	key, l := keyOf(c.Namespace, c.Name), c.Body.(*WorkerLease)
	g, err := m.pools.Extend(key, l.Worker, l.Lease, s.leaseHolder(), &m.clock, m.moment())
	return m.rectangleReply(s, c, g, err)
}

func (m *Machine) releaseWorker(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	key, l := keyOf(c.Namespace, c.Name), c.Body.(*WorkerLease)
	if err := m.pools.ReleaseUnused(key, l.Worker, l.Lease, s.leaseHolder(), l.UnusedFrom); err != nil {
		return m.reject(err)
	}
	return m.ok()
}

// rectangleReply records a new worker window in the allocation history and builds the
// reply.
func (m *Machine) rectangleReply(s *session, c *Command, g idgen.Rectangle, err error) Reply {
	if err != nil {
		return m.reject(err)
	}
	if !g.Again {
		m.addOrigin(&m.rectangles, &m.rectangleUsage, &Origin{
			Namespace: c.Namespace,
			Name:      c.Name,
			Index:     m.index,
			Session:   s.id,
			Owner:     s.owner,
			At:        m.now,
			Wall:      m.wall,
			Worker:    g.Worker,
			TsLo:      g.Lo,
			TsHi:      g.Hi,
		})
	}
	return Reply{
		Index: m.index,
		Worker: &WorkerReply{
			Worker:  g.Worker,
			TsLo:    g.Lo,
			TsHi:    g.Hi,
			Lease:   g.Lease,
			Until:   g.Until,
			Workers: g.Workers,
		},
	}
}

// poolQuota rejects a new pool that would exceed a quota.
func (m *Machine) poolQuota(ns, key string) (Reply, bool) {
	if _, exists := m.pools.Get(key); exists {
		return Reply{}, true
	}
	if sp, ok := m.spaces[ns]; ok && sp.pools >= MaxPoolsPerNamespace {
		return m.fail(CodeQuota, "quota exceeded: namespace %s has %d worker pools", ns, MaxPoolsPerNamespace), false
	}
	if m.clusterLacksPool(ns) {
		return m.fail(CodeQuota, "quota exceeded: the cluster has %d worker pools", m.pools.Len()), false
	}
	return Reply{}, true
}

// WorkerConfirm is the command to unblock a restored pool. New leases start above Floor (Unix
// milliseconds).
type WorkerConfirm struct {
	Floor int64
}

func (b *WorkerConfirm) fields(f fields, _ byte) fields {
	f.int(&b.Floor)
	return f
}

func (m *Machine) confirmPool(c *Command, _ uint64) Reply {
	if m.pastDeadline(c) {
		return m.deadlineExceeded()
	}
	if r, bad := m.badName(c); bad {
		return r
	}
	floor := c.Body.(*WorkerConfirm).Floor
	if err := m.pools.Confirm(keyOf(c.Namespace, c.Name), floor, &m.clock, m.moment()); err != nil {
		return m.reject(err)
	}
	return m.ok()
}
