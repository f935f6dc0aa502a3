package machine

import (
	"reflect"
	"testing"
	"time"
)

// The first transition is derived from the hold, so it must survive every change to that hold.
func TestTimelineKeepsImplicitGrant(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(p, other *peer, fence uint64){
		"nothing": func(p, _ *peer, _ uint64) { p.r.tick() },
		"release": func(p, _ *peer, fence uint64) { p.release("x", fence) },
		"waiter":  func(_, other *peer, _ uint64) { other.queue("x", noLimit) },
		"force":   func(p, _ *peer, fence uint64) { p.r.apply(forceCommand("x", fence, false)) },
		"expiry":  func(p, _ *peer, _ uint64) { p.r.pass(time.Minute).tick() },
		"close":   func(p, _ *peer, _ uint64) { p.do(Command{Kind: KindSessionClose}) },
		"resume":  func(p, _ *peer, _ uint64) { p.r.apply(p.withSeq(0, Command{Kind: KindSessionResume, Body: &Resume{}})) },
	} {
		for _, restored := range []bool{false, true} {
			r := newRig(t)
			p := r.open("a", time.Minute)
			other := r.open("b", time.Hour)
			fence := p.lock("x")
			want := []Transition{r.last.Changes[0].Transition}
			if restored {
				r.m = restore(t, save(t, r.m.Live()))
			}
			if ref, _ := r.m.timelines.all.Get(keyOf("ns", "x")); ref.stored != nil {
				t.Errorf("%s, restored %t: the first grant has a stored timeline, want an implicit one", name, restored)
			}
			before := r.m.View()
			r.pass(time.Second)
			change(p, other, fence)
			if got := before.Timeline("ns", "x"); !reflect.DeepEqual(got, want) {
				t.Errorf("%s, restored %t: Timeline of the earlier view returned %+v, want %+v", name, restored, got, want)
			}
			for _, c := range r.last.Changes {
				want = append(want, c.Transition)
			}
			if got := r.m.Live().Timeline("ns", "x"); !reflect.DeepEqual(got, want) {
				t.Errorf("%s, restored %t: Timeline returned %+v, want %+v", name, restored, got, want)
			}
		}
	}
}
