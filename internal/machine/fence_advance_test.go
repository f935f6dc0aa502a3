package machine

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"
)

const (
	advanceSecond  = 365 * 86400 // 2026-01-01, in seconds since 2025
	advanceCeiling = (advanceSecond - 60) << 20
)

// atAdvanceSecond sets the rig's wall clock.
func atAdvanceSecond(r *rig) *rig {
	r.born = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano() - int64(r.now)
	return r
}

func (r *rig) advanceFence(above uint64) Reply {
	r.t.Helper()
	return r.apply(Command{Kind: KindFenceAdvance, Body: &FenceAdvance{Above: above, Clock: r.wall(), Confirm: true}})
}

func TestFenceAdvanceRaisesAllLaterTokens(t *testing.T) {
	t.Parallel()
	const above = 9_000_000_000
	r := atAdvanceSecond(newRig(t))
	holder := r.open("holder", time.Minute)
	waiter := r.open("waiter", time.Minute)
	resumed := r.open("resumed", time.Minute)
	held := holder.lock("l")
	waiter.queue("l", noLimit)
	resumed.lock("kept")
	r.want(holder.do(createCommand("invoices", SeqCreate{Dense: true})), OK)
	reserved := r.want(holder.do(reserveCommand("invoices")), OK).Number

	r.want(r.advanceFence(above), OK)
	r.wantEvents()
	r.m = restore(t, save(t, r.m.View()))
	if got := r.wantHolder("l", holder); got != held {
		t.Errorf("the existing hold has token %d after the advance, want %d", got, held)
	}
	r.want(holder.do(confirmCommand("invoices", *reserved, false)), OK)
	holder.release("l", held)
	r.want(r.apply(resumeCommand(resumed.id, "resumed", "")), OK)

	for what, token := range map[string]uint64{
		"a queued waiter":       r.wantHolder("l", waiter),
		"a resumed session":     r.wantHolder("kept", resumed),
		"a new grant":           holder.lock("new"),
		"another namespace":     r.openIn("other", "tenant").lock("l"),
		"a gapless reservation": r.want(holder.do(reserveCommand("invoices")), OK).Number.Fence,
	} {
		if token <= above {
			t.Errorf("%s got token %d, want more than %d", what, token, above)
		}
	}
}

// The restoring host's clock may be almost a minute behind.
func TestFenceAdvanceStaysBelowRestoredTokens(t *testing.T) {
	t.Parallel()
	old, holder, _, data := backup(t)
	atAdvanceSecond(old)
	for second := uint64(advanceSecond - 61); second <= advanceSecond+1; second++ {
		old.advanceFence(second << 20) // the ceiling rejects most of these
	}
	last := holder.lock("after")
	if last <= advanceCeiling {
		t.Fatalf("the old cluster granted token %d, want more than the ceiling %d", last, advanceCeiling)
	}
	r := renewed(t, old, data, Renewal{Domain: 8, Second: advanceSecond - 59})
	r.serve()
	if got := r.open("next", time.Minute).lock("after"); got <= last {
		t.Errorf("the restored cluster granted token %d, want more than the old cluster's %d", got, last)
	}
}

func TestFenceAdvanceValidatesRequest(t *testing.T) {
	t.Parallel()
	const slowCeiling = advanceCeiling - 60<<20
	ceiling := fmt.Sprint("ceiling of ", advanceCeiling)
	for _, c := range []struct {
		name           string
		counter, above uint64
		skew           time.Duration // of the caller's clock
		unconfirmed    bool
		rejection      string
	}{
		{name: "lower value", counter: 100, above: 99},
		{name: "same value", counter: 100, above: 100},
		{name: "lower value just after a restore", counter: advanceSecond << 20, above: advanceCeiling + 1},
		{name: "ceiling", above: advanceCeiling},
		{name: "above the ceiling", above: advanceCeiling + 1, rejection: ceiling},
		{name: "largest value", above: math.MaxUint64, rejection: ceiling},
		{name: "fast caller", above: advanceCeiling + 1, skew: time.Minute, rejection: ceiling},
		{name: "slow caller", above: slowCeiling + 1, skew: -time.Minute, rejection: fmt.Sprint(slowCeiling)},
		{name: "clock ahead", above: 1, skew: time.Minute + 1, rejection: "may differ"},
		{name: "clock behind", above: 1, skew: -time.Minute - 1, rejection: "may differ"},
		{name: "last 32-bit token", above: 1<<31 - 2, unconfirmed: true},
		{name: "first 64-bit token", above: 1<<31 - 1, unconfirmed: true, rejection: "32-bit"},
		{name: "already 64 bits", counter: 1 << 31, above: 1 << 40, unconfirmed: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := atAdvanceSecond(newRig(t))
			r.m.locks.SetCounters(c.counter, 0)
			body := &FenceAdvance{Above: c.above, Clock: r.wall() + int64(c.skew), Confirm: !c.unconfirmed}
			reply := r.apply(Command{Kind: KindFenceAdvance, Body: body})
			want := c.counter
			if c.rejection == "" {
				r.want(reply, OK)
				want = max(c.counter, c.above)
			} else if text := r.want(reply, CodeBadRequest).Detail.Text; !strings.Contains(text, c.rejection) {
				t.Errorf("the advance failed with %q, want %q in the text", text, c.rejection)
			}
			if got := r.m.Live().Fence(); got != want {
				t.Errorf("the counter is %d after the advance, want %d", got, want)
			}
		})
	}
}

func TestFenceAdvanceRejectsClocksWithoutCeiling(t *testing.T) {
	t.Parallel()
	for _, born := range []int64{0, 1, time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()} {
		r := newRig(t)
		r.born = born
		if got := r.advanceFence(1); got.Code == OK {
			t.Errorf("an advance at wall clock %d succeeded, want a rejection", r.wall())
		}
	}
}
