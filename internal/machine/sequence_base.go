package machine

import (
	"slices"

	"github.com/coordd/coordd/internal/machine/ring"
	"github.com/coordd/coordd/pkg/idgen"
)

// SequenceBases is the number of bases from which a new cluster draws one, uniformly. The cluster's
// sequence IDs follow its base, so two clusters with one domain still issue different UUIDs. The
// state stores only the resulting IDs, which every release can read.
const SequenceBases = 1 << 20

// SetSequenceBase carries the base that the leader draws when the upgrade finishes.
type SetSequenceBase struct {
	Base uint32
}

func (b *SetSequenceBase) fields(f fields, _ byte) fields {
	f.uint32(&b.Base)
	return f
}

// setSequenceBase sets the base unless the cluster has a base or has created a sequence.
func (m *Machine) setSequenceBase(c *Command, _ uint64) Reply {
	base := c.Body.(*SetSequenceBase).Base
	if base >= SequenceBases {
		return m.fail(CodeBadRequest, "invalid sequence base %d: must be below %d", base, SequenceBases)
	}
	if m.seqs.LastID() == 0 {
		m.seqs.SetLastID(base)
	}
	return m.ok()
}

// renewSequences marks the sequences as restored, and gives them consecutive IDs above base. Cached
// replies keep the old IDs, because those belong to the old domain.
func (m *Machine) renewSequences(base uint32) error {
	renumbered := map[uint32]uint32{0: 0} // 0 is the counter of version 7 UUIDs
	last := base
	for _, id := range m.usedSequenceIDs() {
		last++
		renumbered[id] = last
	}
	seqs := idgen.NewTable()
	seqs.SetLastID(last)
	seqs.SetV7(m.seqs.V7().Next, m.seqs.V7().Exhausted)
	var err error
	m.seqs.Ascend("", func(key string, s idgen.Sequence) bool {
		s.ID = renumbered[s.ID]
		err = seqs.Put(key, s)
		return err == nil
	})
	if err != nil {
		return err
	}
	seqs.Renew()
	ranges := ring.New[Origin](historyRanges) // views share the old records
	m.ranges.All(func(o *Origin) bool {
		record := *o
		record.SequenceID = uint64(renumbered[uint32(o.SequenceID)])
		ranges.Add(record)
		return true
	})
	m.seqs = seqs
	m.ranges = ranges
	return nil
}

// usedSequenceIDs returns the IDs of the deleted sequences in the history, and then those of the
// existing sequences, each in order. Gaps between existing sequences would make an overlap with
// another cluster more likely.
func (m *Machine) usedSequenceIDs() []uint32 {
	var deleted, existing []uint32
	m.seqs.Ascend("", func(_ string, s idgen.Sequence) bool {
		existing = append(existing, s.ID)
		return true
	})
	slices.Sort(existing)
	m.ranges.All(func(o *Origin) bool {
		id := uint32(o.SequenceID)
		if _, exists := slices.BinarySearch(existing, id); !exists && id != 0 {
			deleted = append(deleted, id)
		}
		return true
	})
	slices.Sort(deleted)
	return append(slices.Compact(deleted), existing...)
}
