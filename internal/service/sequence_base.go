package service

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/coordd/coordd/internal/machine"
)

// versionLimitWait is how long a new cluster waits for its members to report their release.
const versionLimitWait = 5 * time.Second

// newSequenceBaseCommand returns the command that gives a cluster without sequences a random base.
func newSequenceBaseCommand() machine.Command {
	base := &machine.SetSequenceBase{Base: rand.Uint32N(machine.SequenceBases)}
	return machine.Command{Kind: machine.KindSetSequenceBase, Body: base}
}

// awaitVersionLimit lets a new cluster finish before its first request, because a sequence that
// precedes the finish gets no random ID. A member that fails meanwhile must not block the cluster.
func (r *leadership) awaitVersionLimit() {
	ctx, cancel := context.WithTimeout(r.ctx, versionLimitWait)
	defer cancel()
	for r.s.node.LowestVersion() == 0 && r.stopCause() == nil {
		if errors.Is(backOff(ctx), context.DeadlineExceeded) {
			r.s.cfg.Logger.Warn("a member has not reported its release; start that member before the first request " +
				"for IDs, or only the domain separates this cluster's UUIDs from those of other clusters")
			return
		}
	}
}
