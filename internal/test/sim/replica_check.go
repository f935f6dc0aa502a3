package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/raft/statehash"
)

// replicaHashInterval replaces statehash.Interval, which is longer than a run.
const replicaHashInterval = 10 * time.Second

// compareReplicas checks that all nodes hash at the same entries, and that the service's comparison
// reports no divergence. before is the cluster time before the last entry.
func (n *node) compareReplicas(before int64) {
	o := n.w.oracle
	v := n.machine.service.Live()
	due := statehash.Due(before, v.Now(), replicaHashInterval)
	if c := &o.committed[v.Index()-1]; c.figures == 0 {
		c.hashDue = due
	} else if c.hashDue != due {
		n.w.fail("node %d and the first node disagree on whether to hash at %d", n.id, v.Index())
	}
	if !due {
		return
	}
	sum, _ := v.ReplicaHash(func() bool { return true })
	position := statehash.Position{Index: v.Index(), Version: replicated.HashVersion}
	o.replicaHashes[n.id] = o.replicaHashes[n.id].With(statehash.Hash{Position: position, Sum: sum})
	switch c := statehash.Compare(n.id, n.machine.config.Members, o.replicaHashes); c.Result {
	case statehash.Differs, statehash.Disputed:
		n.w.fail("node %d: the comparison at %d returned %q, want no divergence", n.id, c.Own.Index, c.Result)
	}
}
