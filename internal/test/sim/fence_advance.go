package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/idgen"
)

// beginSecond is the start of a run, in seconds since 2025.
const beginSecond = wallBegin/int64(time.Second) - idgen.Epoch/1000

// restoredCounter returns the lowest counter of a cluster that is restored at the given time.
func restoredCounter(at time.Duration) uint64 { return uint64(beginSecond+int64(at/time.Second)) << 20 }

// advanceFence makes an operator with a correct clock advance the fencing counter.
func (w *world) advanceFence() {
	at := w.now
	if len(w.restored) > 0 {
		at = w.restored[0].began // the ceiling protects only later restores
	}
	b := &replicated.FenceAdvance{Clock: wallBegin + int64(w.now), Confirm: !w.chance(4)}
	switch w.act.intn(6) {
	case 0:
		b.Above = w.seen.maxFence / 2
	case 1:
		b.Above = restoredCounter(at - time.Minute) // the ceiling
	case 2:
		b.Above = restoredCounter(w.now + w.between(0, time.Hour))
	default:
		b.Above = w.seen.maxFence + uint64(w.act.intn(1000))
	}
	w.sendAsOperator("advance the fence", replicated.Command{Kind: replicated.KindFenceAdvance, Body: b})
}

// fenceAdvanced raises the value that all later tokens must exceed.
func (o *observer) fenceAdvanced(b *replicated.FenceAdvance, r *replicated.Reply) {
	switch restored := restoredCounter(o.w.now); {
	case r.Code != replicated.OK:
		o.w.operated("fence advance rejected")
	case b.Above <= o.maxFence:
		o.w.operated("fence advance without effect")
	case b.Above >= restored:
		o.w.fail("entry %d advances the fence to %d, but a restored backup would start at %d", o.index, b.Above, restored)
	default:
		o.w.operated("fence advanced")
		o.maxFence = b.Above
	}
}
