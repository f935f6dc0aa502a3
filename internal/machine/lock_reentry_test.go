package machine

import (
	"testing"
	"time"
)

// nestedHold returns a rig in which a holds two levels of the lock "x", and b waits for that lock.
func nestedHold(t *testing.T, finished bool) (r *rig, a, b *peer, fence uint64) {
	r = newRig(t)
	if finished {
		r.want(r.apply(Command{Kind: KindFinishUpgrade}), OK)
	}
	a = r.open("a", time.Minute)
	b = r.open("b", time.Minute)
	fence = a.lock("x")
	a.got("x", want{mode: Exclusive, reentrant: true, holding: []uint64{fence}})
	b.waits(want{wait: noLimit}.of("x"))
	return r, a, b, fence
}

func TestHandOverRequiresLastLevel(t *testing.T) {
	t.Parallel()
	r, a, b, fence := nestedHold(t, true)
	r.want(a.do(handOverCommand("x", fence, b.id)), CodeBadRequest)
	r.wantHolder("x", a)
	a.release("x", fence)
	r.want(a.do(handOverCommand("x", fence, b.id)), OK)
	r.wantHolder("x", b)
}

func TestForcedHoldWaitsForEveryLevel(t *testing.T) {
	t.Parallel()
	r, a, b, fence := nestedHold(t, true)
	r.want(r.apply(forceCommand("x", fence, false)), OK)
	if got := r.want(a.do(releaseCommand("x", fence)), OK).Lock.Entries; got != 1 {
		t.Errorf("the first release left %d levels, want 1", got)
	}
	if l, _ := r.m.Live().Lock("ns", "x"); !l.Delayed {
		t.Errorf("the lock after the first release is %+v, want a lock-delay", l)
	}
	a.release("x", fence)
	r.wantHolder("x", b)
}

// A replica of 0.4.0 must compute the same state.
func TestNestedHoldEndsAtOnceBeforeFinish(t *testing.T) {
	t.Parallel()
	r, a, b, fence := nestedHold(t, false)
	r.want(a.do(handOverCommand("x", fence, b.id)), OK)
	r.wantHolder("x", b)

	r, a, b, fence = nestedHold(t, false)
	r.want(r.apply(forceCommand("x", fence, false)), OK)
	a.release("x", fence)
	r.wantHolder("x", b)
}
