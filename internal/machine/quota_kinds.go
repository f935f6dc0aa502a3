package machine

import "fmt"

// ByteKind is a kind of object that counts against the byte quota.
type ByteKind int

// The kinds. Their bytes add up to the usage of ResourceBytes.
const (
	BytesOfSessions ByteKind = iota
	BytesOfHolds
	BytesOfWaiters
	BytesOfTakes
	BytesOfResponses
	BytesOfHistory
	BytesOfMarks
	BytesOfJobs
	BytesOfShardGroups
	BytesOfSequences
	BytesOfLatches
	NumByteKinds
)

var byteKinds = [NumByteKinds]struct{ name, noun string }{
	BytesOfSessions:    {"sessions", "sessions"},
	BytesOfHolds:       {"holds", "holds"},
	BytesOfWaiters:     {"waiters", "waiters"},
	BytesOfTakes:       {"takes", "retained lock.take results"},
	BytesOfResponses:   {"responses", "unacknowledged responses"},
	BytesOfHistory:     {"history", "histories of locks and waits"},
	BytesOfMarks:       {"marks", "marks"},
	BytesOfJobs:        {"jobs", "job records"},
	BytesOfShardGroups: {"shard_groups", "shard group records"},
	BytesOfSequences:   {"sequences", "sequences and worker pools"},
	BytesOfLatches:     {"latches", "latches and barriers"},
}

// String returns the kind's name in messages and metrics.
func (k ByteKind) String() string { return byteKinds[k].name }

// BytesByKind divides a namespace's bytes. No command depends on the division.
type BytesByKind [NumByteKinds]int64

func (b *BytesByKind) largest() (largest ByteKind) {
	for k := range NumByteKinds {
		if b[k] > b[largest] {
			largest = k
		}
	}
	return largest
}

// bytesByKind needs no scan.
func (s *state) bytesByKind(sp *space) BytesByKind {
	marks, _ := s.markBytes.Get(sp.name)
	jobs, _ := s.jobs.budget.used.Get(sp.name)
	groups, _ := s.shards.budget.used.Get(sp.name)
	b := BytesByKind{
		BytesOfSessions:    sp.sessionBytes,
		BytesOfHolds:       sp.holdBytes,
		BytesOfWaiters:     sp.waiterBytes,
		BytesOfTakes:       sp.takeBytes + int64(sp.spent)*spentBytes,
		BytesOfResponses:   sp.replyBytes,
		BytesOfMarks:       int64(marks),
		BytesOfJobs:        int64(jobs),
		BytesOfShardGroups: int64(groups),
		BytesOfSequences:   sp.recordBytes - int64(marks+jobs+groups) - sp.barrierLatchBytes,
		BytesOfLatches:     sp.barrierLatchBytes,
	}
	rest := sp.bytes
	for _, n := range b {
		rest -= n
	}
	b[BytesOfHistory] = rest
	return b
}

func (sp *space) chargeWaiters(n int64) {
	sp.bytes += n
	sp.waiterBytes += n
}

// chargeTake is like charge, for a retained result.
func (m *Machine) chargeTake(ns string, n int64) {
	m.space(ns).takeBytes += n
	m.charge(ns, n)
}

// largestKindText returns the end of a QUOTA message, which names what fills a byte quota.
func (m *Machine) largestKindText(ns string, exceeded Resource) string {
	sp, ok := m.spaces[ns]
	if !ok || exceeded != ResourceBytes {
		return ""
	}
	b := m.bytesByKind(sp)
	return fmt.Sprintf("; the largest part is %d bytes of %s", b[b.largest()], byteKinds[b.largest()].noun)
}
