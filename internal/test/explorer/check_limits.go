package explorer

import "github.com/coordd/coordd/pkg/raft"

// A few commands reach these limits (rule 12).
const (
	maxMessageBytes = 400
	smallLimit      = 2 * maxMessageBytes
)

// checkBacklog requires a leader that has accepted a proposal to be within its limits.
func (w *world) checkBacklog(h *host) {
	if !w.smallLimits {
		return
	}
	var uncommitted, unapplied int
	for _, e := range h.log[h.applied+1:] {
		switch {
		case e.Term != h.state.Term || e.Kind != raft.EntryCommand: // the leader could not reject it
		case e.Index > h.state.Commit:
			uncommitted += e.Size()
		default:
			unapplied += e.Size()
		}
	}
	if max(uncommitted, unapplied) > smallLimit {
		failf("Propose on n%d succeeded with %d uncommitted and %d unapplied bytes, want ErrBusy above %d",
			h.id, uncommitted, unapplied, smallLimit)
	}
}

// checkBurst limits the bytes that a leader sends to one peer without waiting for a response. The
// last message may cross the limit.
func (w *world) checkBurst(h *host, messages []raft.Message) {
	if !w.smallLimits {
		return
	}
	var sent [maxHosts + 1]int
	for i := range messages {
		m := &messages[i]
		for _, e := range m.Entries {
			sent[m.To] += e.Size()
		}
		if limit := smallLimit + maxMessageBytes; sent[m.To] > limit {
			failf("n%d sent %d bytes to n%d at once, want at most %d", h.id, sent[m.To], m.To, limit)
		}
	}
}
