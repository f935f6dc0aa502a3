package machine

import (
	"strings"

	"github.com/tidwall/btree"
)

// byteBudget counts the memory of one kind of record, per namespace and in the cluster. The counts
// are derived from the records, but decide which records are stored: changing the size that a
// record is charged requires a new command version.
type byteBudget struct {
	used  *btree.Map[string, int] // by namespace; no entry is zero
	total int

	namespaceLimit, clusterLimit int
}

func newByteBudget(namespaceLimit, clusterLimit int) byteBudget {
	return byteBudget{used: btree.NewMap[string, int](0), namespaceLimit: namespaceLimit, clusterLimit: clusterLimit}
}

func (b byteBudget) copied() byteBudget {
	b.used = b.used.Copy()
	return b
}

// add charges a namespace n bytes. A negative n returns bytes to the budget.
func (b *byteBudget) add(ns string, n int) {
	b.total += n
	used, _ := b.used.Get(ns)
	if used+n == 0 {
		b.used.Delete(ns)
		return
	}
	b.used.Set(strings.Clone(ns), used+n) // ns may be part of a long key
}

// allocatedBytes returns an upper bound on the heap that n bytes occupy, because the allocator
// rounds sizes up. The result is the same on every platform.
func allocatedBytes(n int) int { return n + n/4 + 16 }

// budget checks a budget against the actual sizes of its records, by namespace.
func (c *checker) budget(records string, b *byteBudget, actual map[string]int) {
	total := 0
	b.used.Scan(func(ns string, used int) bool {
		if used != actual[ns] || used > b.namespaceLimit {
			c.fail("%s of namespace %s use %d bytes, but the budget counts %d with %d available",
				records, ns, actual[ns], used, c.m.available(b, ns))
		}
		total += used
		return c.err == nil
	})
	if total != b.total || total > overdrawn(b.clusterLimit) || len(actual) != b.used.Len() {
		c.fail("%s use %d bytes in %d namespaces, but the budget counts %d in %d",
			records, total, len(actual), b.total, b.used.Len())
	}
}
