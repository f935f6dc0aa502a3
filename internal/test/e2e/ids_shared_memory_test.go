//go:build e2e

package e2e

import (
	"fmt"
	"sync/atomic"
	"time"
)

const (
	idProcesses = 8
	notes       = 64
	noteBytes   = 504
)

// idSharedState is memory that the run and its clients share, and that a later run goes on with. What a client process wrote is
// there when it was killed.
type idSharedState struct {
	began    atomic.Int64 // of this run, Unix nanoseconds
	span     atomic.Int64 // nanoseconds over which each quota is drawn
	odds     atomic.Int64 // that something happens to a message of a client, in a million
	ending   atomic.Int64 // 1: come to an end
	behind   atomic.Int64 // by which a clock in an ID was behind the machine's, at the most, nanoseconds
	ahead    atomic.Int64
	noted    atomic.Int64 // of notes; what came after the last one is only counted
	constant [maxIDSources]atomic.Int64
	top      [maxIDSources]atomic.Int64 // of sources whose IDs come in order: the greatest that anybody had
	note     [notes]struct {
		size atomic.Int64
		text [noteBytes]byte
	}
	clients [idProcesses]struct {
		ahead   atomic.Int64 // of the client's wall clock, nanoseconds
		opened  atomic.Int64 // clients that were made
		faults  [wireFaults]atomic.Int64
		errors  atomic.Int64 // that its calls returned
		sources [maxIDSources]idCounter
	}
}

// maxIDSources bounds the sources of IDs, so that a run with a new one goes on with an older one's state.
const maxIDSources = 24

// idCounter is what one source of one client process counts. asked counts IDs before they are asked for, and drawn after they
// are in the set: what lies between them when the process is killed may have been returned, and is not in the set.
type idCounter struct {
	requested, drawn atomic.Int64
	target           atomic.Int64 // of drawn, in this run
	base             atomic.Int64 // drawn before this run
	twice            atomic.Int64
	lost             atomic.Int64 // of killed processes: asked − drawn
	_                [16]byte
}

// settle is called when the counter's process is gone.
func (c *idCounter) settle() {
	c.lost.Add(c.requested.Load() - c.drawn.Load())
	c.requested.Store(c.drawn.Load())
}

// reportViolation records a violation, which fails the run.
func (g *idSharedState) reportViolation(format string, args ...any) {
	i := g.noted.Add(1) - 1
	if i >= notes {
		return
	}
	n := &g.note[i]
	n.size.Store(int64(copy(n.text[:], fmt.Sprintf(format, args...))))
}

// violations returns the recorded violations.
func (g *idSharedState) violations() (texts []string) {
	for i := range min(g.noted.Load(), notes) {
		n := &g.note[i]
		texts = append(texts, string(n.text[:n.size.Load()]))
	}
	if n := g.noted.Load(); n > notes {
		texts = append(texts, fmt.Sprintf("… and %d more", n-notes))
	}
	return texts
}

// constantIs says whether a value of a source is what all of its other values were.
func (g *idSharedState) constantIs(source int, v int64) bool {
	c := &g.constant[source]
	return c.Load() == v || c.CompareAndSwap(0, v)
}

// clockWas notes a time that was in an ID: by it the stepping of clocks is seen to work.
func (g *idSharedState) clockWas(t time.Time) {
	raise(&g.ahead, int64(time.Until(t)))
	raise(&g.behind, int64(time.Since(t)))
}
