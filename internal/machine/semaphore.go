package machine

import "fmt"

// LockResize is the command to change the limit of a semaphore that is in use.
type LockResize struct {
	Limit uint64
}

func (b *LockResize) fields(f fields, _ byte) fields {
	f.uint(&b.Limit)
	return f
}

// CheckLimit validates a semaphore limit.
func CheckLimit(limit uint64) string {
	if limit == 0 || limit > MaxLimit {
		return fmt.Sprintf("invalid limit %d: must be between 1 and %d", limit, MaxLimit)
	}
	return ""
}

// resize changes a semaphore's limit.
func (m *Machine) resize(_ *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	limit, key := c.Body.(*LockResize).Limit, keyOf(c.Namespace, c.Name)
	if problem := CheckLimit(limit); problem != "" {
		return m.fail(CodeBadRequest, "%s", problem)
	}
	l, ok := m.locks.Summary(key)
	switch {
	case !ok:
		return m.fail(CodeNotFound, "semaphore %q is not in use; the next acquire sets its limit", c.Name)
	case l.Limit == 0:
		return m.fail(CodeLimitMismatch, "cannot resize %q: it is a lock, not a semaphore", c.Name)
	}
	if maxRequested := m.locks.MaxPermits(key); maxRequested > limit {
		return m.fail(CodeLimitMismatch, "cannot resize semaphore %q to %d: a waiter has requested %d permits",
			c.Name, limit, maxRequested)
	}
	m.handOver(m.locks.Resize(key, limit, m.now, m.grants[:0]))
	return m.ok()
}
