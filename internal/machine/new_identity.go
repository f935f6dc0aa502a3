package machine

import (
	"errors"
	"fmt"
	"math"

	"github.com/coordd/coordd/pkg/locks"
)

// fencesPerSecond is the rate at which the initial fencing token of a restored cluster grows with
// the time of the restore. It exceeds the grant rate of any real cluster.
const fencesPerSecond = 1 << 20

// Errors returned by Renew.
var (
	// ErrDomainNotGreater means that the new ID domain is not greater than the current one.
	ErrDomainNotGreater = errors.New("ID domain must be greater than that of the existing state")
	// ErrBadDomain means that the new ID domain is out of range.
	ErrBadDomain = errors.New("ID domain must be between 1 and 65535")
	// ErrNoDomains means that the state already has the highest ID domain.
	ErrNoDomains = errors.New("ID domains exhausted: this state has the last domain, 65535, " +
		"so restoring it could reissue UUIDs; create an empty cluster instead")
	// ErrFenceLimit means that the fencing counter would overflow.
	ErrFenceLimit = errors.New("machine: fencing tokens exhausted")
)

// Renewal holds the parameters that distinguish a restored cluster from its source, which may still
// be running or may have advanced since the state was saved.
type Renewal struct {
	Domain uint16 // ID domain of the new cluster, 1 to 65,535; must exceed the current domain
	// Second is the number of whole seconds since 2025-01-01 UTC. After each Renewal the caller
	// waits for the next second, so that no two renewals share a value.
	Second       int64
	SequenceBase uint32 // random, below SequenceBases
}

// Restored reports whether the state comes from a restore or a recovery, at any earlier time.
func (v *View) Restored() bool { return v.s.seqs.Renewed() }

// Renew gives the state a new cluster identity, for restoring a snapshot or recovering from a
// single member. Sessions, locks, queues, sequences, marks, jobs, shard groups and quotas are kept.
//
// The new cluster never reissues a value issued by the old cluster or by another restore of the
// same state: fencing tokens start above max(counter + 2^20, second × 2^20), and UUIDs use a new
// domain and new sequence IDs. Domains only increase across restores, so no ancestor of this state
// has used a greater one. Integer IDs, workers and timestamps have no domain and are blocked until
// an operator sets a safe starting point. Nothing expires until a leader is serving and has given
// each session its grace period.
func (m *Machine) Renew(r Renewal) error {
	switch {
	case m.domain == math.MaxUint16:
		return ErrNoDomains
	case r.Domain == 0:
		return fmt.Errorf("%w, got %d", ErrBadDomain, r.Domain)
	case r.Domain == m.domain, r.Domain < m.domain:
		return fmt.Errorf("%w: got %d, but the state has %d; choose a greater domain that was never used",
			ErrDomainNotGreater, r.Domain, m.domain)
	}
	fence := m.locks.Fence() + fencesPerSecond
	if r.Second > math.MaxInt64/fencesPerSecond {
		return fmt.Errorf("%w: %d seconds after 2025-01-01", ErrFenceLimit, r.Second)
	}
	if r.Second > 0 { // ignore a clock set before 2025
		fence = max(fence, uint64(r.Second)*fencesPerSecond)
	}
	if fence > locks.FenceLimit {
		return fmt.Errorf("%w: counter %d would exceed the limit of %d", ErrFenceLimit, fence, locks.FenceLimit)
	}
	if err := m.renewSequences(r.SequenceBase); err != nil {
		return fmt.Errorf("failed to renumber the sequences: %w", err)
	}
	m.locks.SetCounters(fence, m.locks.Arrivals())
	m.domain = r.Domain
	m.forgetNumbers()
	m.pools.Renew(fence)
	m.stamps.Renew()
	m.serving = false
	m.recountBytes()
	return nil
}
