package machine

import (
	"bytes"
	"fmt"
	"testing"
	"time"
)

// onceTake is a take of "x" that executes at most once, sent by a client that has seen the last
// entry.
func (r *rig) onceTake(owner string) Command {
	c := remembered("x", owner, time.Hour, 0)
	c.Body.(*Take).AfterIndex = r.index
	return c
}

func (r *rig) wantSuperseded(c Command) Reply {
	r.t.Helper()
	sessions := r.m.sessions.Len()
	got := r.wantTake(r.apply(c), StateCancelled, 0, false, false)
	if got.Session.ID != 0 || r.m.sessions.Len() > sessions {
		r.t.Fatalf("a superseded take opened session %d", got.Session.ID)
	}
	return got
}

func TestTakeLateDuplicateCannotAcquire(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]func(r *rig, c *Command, holder *peer){
		"rejected": func(r *rig, c *Command, holder *peer) {
			r.want(r.apply(*c), CodeLocked)
			holder.release("x", 1)
		},
		"timed out": func(r *rig, c *Command, holder *peer) {
			c.Body.(*Take).Wait = int64(time.Second)
			r.wantTake(r.apply(*c), StateQueued, 0, false, false)
			r.pass(2 * time.Second)
			holder.release("x", 1)
		},
		"released": func(r *rig, c *Command, holder *peer) {
			holder.release("x", 1)
			c.Body.(*Take).AfterIndex = r.index
			r.want(r.taker("a", r.apply(*c)).do(Command{Kind: KindSessionClose}), OK)
		},
		"overtaken by a lookup": func(r *rig, c *Command, holder *peer) {
			lookup := fromOtherNode(*c)
			lookup.NotAfter, lookup.Body.(*Take).AfterIndex = 1, 1
			r.want(r.apply(lookup), CodeDeadline)
			holder.release("x", 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			holder := r.open("b", time.Hour)
			holder.lock("x")
			c := r.onceTake("a")
			first(r, &c, holder)
			r.m = restore(t, save(t, r.m.Live()))
			next := fromOtherNode(c)
			next.Body.(*Take).AfterIndex = r.wantSuperseded(c).Index
			r.wantSuperseded(c) // a resend must not supersede the next attempt
			if got := r.want(r.apply(next), OK); got.Lock.State != StateGranted {
				t.Fatalf("the next attempt: %+v", got.Lock)
			}
		})
	}
}

func TestTakeOlderThanTheTableIsSuperseded(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	holder := r.open("b", time.Hour)
	holder.lock("x")
	rejected := r.onceTake("a")
	r.want(r.apply(rejected), CodeLocked)
	for i := range 2*recentTakes/1000 + 1 {
		var cs []Command
		for j := range 1000 {
			cs = append(cs, r.onceTake(fmt.Sprint(i, "/", j)))
		}
		for _, got := range r.quiet(cs...).Replies {
			r.want(got, CodeLocked)
		}
	}
	holder.release("x", 1)
	r.wantSuperseded(rejected)

	r.pass(time.Duration(recentIdle))
	r.tick()
	if v := r.m.snapshotVersion(); v != defaultSnapshotVersion {
		t.Errorf("an idle cluster writes snapshots of version %d", v)
	}
	r.wantSuperseded(rejected)
	future := r.onceTake("c")
	future.Body.(*Take).AfterIndex += 100
	r.wantSuperseded(future)
	r.wantTake(r.apply(r.onceTake("a")), StateGranted, 2, false, false)
}

func TestTakeFingerprintIdentifiesRetry(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	first := r.onceTake("a")
	first.Body.(*Take).Fingerprint = 7
	r.wantTake(r.apply(first), StateGranted, 1, false, false)

	retry := fromOtherNode(first)
	retry.Body.(*Take).Owner = "another address"
	if got := r.wantTake(r.apply(retry), StateGranted, 1, true, false); !bytes.Equal(got.Take.Sealed, first.Body.(*Take).Sealed) {
		t.Errorf("sealed %q", got.Take.Sealed)
	}
	retry.Body.(*Take).Fingerprint = 8
	r.want(r.apply(retry), CodeRequestReused)
	// Version 5, with equal values.
	r.wantTake(r.apply(remembered("x", "a", time.Hour, 0)), StateGranted, 1, true, false)
}

func TestTakeRememberCountsFromGrant(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	holder := r.open("b", time.Hour)
	holder.lock("x")
	c := r.onceTake("a")
	c.Body.(*Take).Wait, c.Body.(*Take).Remember = NoWaitLimit, int64(2*time.Minute)
	waiter := r.taker("a", r.apply(c))
	r.pass(5 * time.Minute)
	holder.release("x", 1)
	r.want(waiter.do(Command{Kind: KindSessionClose}), OK)
	r.pass(2*time.Minute - 1)
	r.wantTake(r.apply(c), StateGranted, 2, true, true)
	r.pass(1)
	r.wantSuperseded(c)
}

func TestSessionLingersWhenEmpty(t *testing.T) {
	t.Parallel()
	const linger = 10 * time.Second
	for name, tc := range map[string]struct {
		end   func(r *rig, waiter, holder *peer)
		stays bool
	}{
		"timed out": {end: func(r *rig, _, _ *peer) { r.pass(time.Minute); r.tick() }},
		"cancelled": {end: func(r *rig, waiter, _ *peer) {
			r.want(waiter.do(Command{Kind: KindLockCancel, Name: "x", Body: &Cancel{Ticket: TakeSeq}}), OK)
		}},
		"forced": {end: func(r *rig, _, holder *peer) {
			holder.release("x", 1)
			r.want(r.apply(forceCommand("x", 2, true)), OK)
		}},
		"with another hold": {stays: true, end: func(r *rig, waiter, _ *peer) { waiter.lock("y"); r.pass(time.Minute); r.tick() }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			holder := r.open("b", time.Hour)
			holder.lock("x")
			c := r.onceTake("a")
			c.Body.(*Take).Wait, c.Body.(*Take).Linger = int64(time.Minute), int64(linger)
			waiter := r.taker("a", r.apply(c))
			tc.end(r, waiter, holder)
			for _, step := range []struct {
				d     time.Duration
				lives bool
			}{{linger - 1, true}, {1, tc.stays}} {
				r.pass(step.d)
				r.tick()
				if _, lives := r.m.sessions.Get(waiter.id); lives != step.lives {
					t.Fatalf("at %v the session lives: %t", r.now, lives)
				}
			}
		})
	}
}

func TestTakeWithAbandonedNonceAcquiresNothing(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	take := func(abandon bool) Command {
		c := r.onceTake("a")
		c.Body.(*Take).Remember, c.Body.(*Take).Abandon = int64(time.Minute), abandon
		return c
	}
	r.wantTake(r.apply(take(true)), StateCancelled, 0, true, true)
	r.m = restore(t, save(t, r.m.Live()))
	r.pass(time.Minute - 1)
	r.wantTake(r.apply(take(false)), StateCancelled, 0, true, true)
	r.pass(1)
	holder := r.taker("a", r.wantTake(r.apply(take(false)), StateGranted, 1, false, false))
	r.want(holder.do(Command{Kind: KindSessionClose}), OK)

	r.pass(time.Minute - 1)
	r.wantTake(r.apply(take(true)), StateGranted, 1, true, true)
	r.pass(time.Minute - 1)
	r.wantTake(r.apply(take(false)), StateGranted, 1, true, true)
}
