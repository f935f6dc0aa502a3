package explorer

import (
	"fmt"
	"strings"

	"github.com/coordd/coordd/pkg/raft"
)

func (w *world) tracef(format string, args ...any) {
	if w.trace != nil {
		fmt.Fprintf(w.trace, "%5d %s\n", w.step, fmt.Sprintf(format, args...))
	}
}

// count records an event, so that a test can detect schedules that no longer reach it.
func (w *world) count(h *host, event string) {
	w.events[event]++
	w.tracef("n%d: %s", h.id, event)
}

func (w *world) traceMessage(m *raft.Message) {
	if w.trace != nil { // boxing the arguments would dominate the CPU time
		w.tracef("n%d > n%d %v term %d at %d/%d +%d commit %d round %d reject %v",
			m.From, m.To, m.Type, m.Term, m.Index, m.LogTerm, len(m.Entries), m.Commit, m.Round, m.Reject)
	}
}

func (w *world) describeHosts() string {
	var text strings.Builder
	for _, h := range w.hosts {
		fmt.Fprintf(&text, "\n%v", h)
	}
	return text.String()
}

// String describes the host's state. Members appear as ID:directory, learners in parentheses.
func (h *host) String() string {
	if h.core == nil {
		return fmt.Sprintf("n%d is not started", h.id)
	}
	last := h.log.last()
	text := fmt.Sprintf("n%d:%d is %v in term %d at %v, last %v, commit %d, configuration %d:",
		h.id, h.disk.incarnation[0], h.state.Role, h.state.Term, h.now, last, h.state.Commit, last.confIndex)
	for _, m := range last.conf.Members {
		format := " %d:%d"
		if m.Learner {
			format = " (%d:%d)"
		}
		text += fmt.Sprintf(format, m.ID, m.Incarnation[0])
	}
	if h.state.Blank {
		text += ", uninitialized"
	}
	if h.state.Recovering {
		text += ", recovering"
	}
	return text
}

// String returns index/term.
func (e *entry) String() string { return fmt.Sprintf("%d/%d", e.Index, e.Term) }
