package machine

import (
	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/machine/ring"
)

// Maximum number of records in the allocation history. The history is searched linearly, because
// searches are rare and a tree would slow every allocation.
const (
	historyRanges     = 16_384
	historyRectangles = 4_096
)

// addOrigin appends a record to a history, whose records usage counts. A full history drops its
// oldest record, unless that record's namespace has few.
func (m *Machine) addOrigin(history *ring.Buffer[Origin], usage *fair.Pool, o *Origin) {
	if history.Len() == usage.Capacity && m.finished050() && hasFew(usage, history.At(0).Namespace) {
		*history = thinned(history, usage)
	}
	if history.Len() == usage.Capacity {
		usage.Add(history.At(0).Namespace, -1)
	}
	history.Add(*o)
	usage.Add(o.Namespace, 1)
}

// hasFew reports whether a namespace has at most half of its share. The other namespaces then have
// at least half of the history to spare, so thinned is rarely needed.
func hasFew(usage *fair.Pool, ns string) bool { return usage.Used(ns) <= usage.Share(ns)/2 }

// thinned returns a history without an eighth of its records: the oldest of the namespaces that have
// many.
func thinned(history *ring.Buffer[Origin], usage *fair.Pool) ring.Buffer[Origin] {
	kept := ring.New[Origin](usage.Capacity)
	excess := usage.Capacity / 8
	history.All(func(o *Origin) bool {
		if excess > 0 && !hasFew(usage, o.Namespace) {
			excess--
			usage.Add(o.Namespace, -1)
		} else {
			kept.Add(*o)
		}
		return true
	})
	return kept
}

// Whose returns the most recently allocated range that contains number. An id of 0 selects the
// current sequence with that name, and a generation of 0 matches any generation.
func (v *View) Whose(ns, name string, id, generation uint64, number int64) (Origin, bool) {
	if id == 0 {
		s, ok := v.s.seqs.Get(keyOf(ns, name))
		if !ok {
			return Origin{}, false
		}
		id = uint64(s.ID)
	}
	return v.s.ranges.Last(func(o *Origin) bool {
		return o.SequenceID == id && o.has(number) && (generation == 0 || o.Generation == generation) &&
			o.Namespace == ns && o.Name == name
	})
}

// WhoseUUID returns the range from which a version 8 UUID was allocated. The UUID's domain must be
// the cluster's.
func (v *View) WhoseUUID(ns string, id uint32, number int64) (Origin, bool) {
	return v.s.ranges.Last(func(o *Origin) bool {
		return o.SequenceID == uint64(id) && o.Purpose == ForUUIDs && o.has(number) && o.Namespace == ns
	})
}

// WhoseUUID7 returns the range from which a version 7 UUID was allocated. The UUID's domain must be
// the cluster's.
func (v *View) WhoseUUID7(ns string, number int64) (Origin, bool) {
	return v.s.ranges.Last(func(o *Origin) bool { return o.Purpose == ForUUID7s && o.has(number) && o.Namespace == ns })
}

// has reports whether the range contains number.
func (o *Origin) has(number int64) bool {
	stride, from := uint64(o.Step), uint64(number)-uint64(o.Lo)
	ahead := number >= o.Lo
	if o.Step < 0 {
		stride, from = -uint64(o.Step), uint64(o.Lo)-uint64(number)
		ahead = number <= o.Lo
	}
	return ahead && stride != 0 && from%stride == 0 && from/stride < uint64(o.Count)
}
