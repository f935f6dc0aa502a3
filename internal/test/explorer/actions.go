package explorer

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// action is a kind of step. It receives a random host, and does nothing if it does not apply.
type action struct {
	run    func(*world, *host)
	weight int
}

// requiredActions are part of every schedule.
var requiredActions = []action{
	{(*world).deliverOldest, 400},
	{(*world).persist, 500},
	{(*world).apply, 100},
	{(*world).fetch, 50},
	{(*world).fireTimer, 30},
	{(*world).passTime, 12},
	{(*world).partition, 4},
}

// optionalActions are each part of half the schedules, because one fault often masks another.
var optionalActions = []action{
	{(*world).deliverAny, 600},
	{(*world).deliverBatch, 100},
	{(*world).duplicate, 20},
	{(*world).drop, 40},
	{(*world).start, 10},
	{(*world).propose, 60},
	{(*world).read, 60},
	{(*world).compact, 40},
	{(*world).misreportWrite, 5},
	{(*world).reportConnection, 20},
	{(*world).stretchTimeouts, 3},
	{(*world).transferLeadership, 15},
	{(*world).stepDown, 15},
	{(*world).setStandby, 3},
	{(*world).changeMembership, 80},
	{(*world).loseTail, 2},
	{(*world).wipe, 2},
}

func (w *world) runSchedule() {
	actions := slices.Clone(requiredActions)
	for _, a := range optionalActions {
		if w.oneIn(2) {
			actions = append(actions, a)
		}
	}
	var choices []uint8
	for i, a := range actions {
		weight := 1 + a.weight/4 + w.rand.IntN(a.weight)
		choices = append(choices, slices.Repeat([]uint8{uint8(i)}, weight)...)
	}
	for ; w.step < scheduleSteps; w.step++ {
		actions[pick(w, choices...)].run(w, w.anyHost())
		w.dropOverflow()
	}
}

// fireTimer jumps to the host's next timer. The timers of the other hosts fire late.
func (w *world) fireTimer(h *host) {
	wait := max(0, h.core.NextTick()-h.now)
	if w.boundedDrift {
		w.advance(wait)
	} else {
		h.now += wait
	}
	h.core.Tick(h.now)
	w.output(h)
}

func (w *world) passTime(*host) { w.advance(pick[time.Duration](w, 20, 160, 160) * time.Millisecond) }

// propose submits a command that is either small or fills a message.
func (w *world) propose(h *host) {
	data := make([]byte, pick(w, 8, maxMessageBytes-60))
	binary.BigEndian.PutUint64(data, w.rand.Uint64())
	_, _, err := h.core.Propose([]raft.Proposal{{Kind: raft.EntryCommand, Data: data}}, h.now)
	w.output(h)
	if err == nil {
		w.checkBacklog(h)
	}
}

func (w *world) read(h *host) {
	w.lastReadID++
	h.reads[w.lastReadID] = w.committed.last().Index
	h.core.ReadIndex(w.lastReadID, h.now)
	w.output(h)
}

// reportConnection reports a random state of the leader's connection. A wrong report must be safe.
func (w *world) reportConnection(h *host) {
	h.core.SetConnected(h.state.Leader, w.oneIn(3), h.now)
	w.output(h)
}

func (w *world) stretchTimeouts(h *host) {
	h.core.StretchTimeouts(pick(w, 1, 1, 2, 5), h.now)
	w.output(h)
}
