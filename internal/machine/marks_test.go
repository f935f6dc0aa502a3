package machine

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

func doneCommand(name, key string, fence uint64, keep time.Duration) Command {
	return Command{Kind: KindLockDone, Name: name, Body: &Done{Fence: fence, Key: key, Keep: int64(keep)}}
}

func unmarkCommand(name, key string) Command {
	return Command{Kind: KindLockUnmark, Name: name, Body: &Unmark{Key: key}}
}

// job runs and completes a job, and returns the mark's fencing token.
func (p *peer) job(name, key string, keep time.Duration) uint64 {
	p.r.t.Helper()
	return p.r.want(p.do(doneCommand(name, key, p.lock(name), keep)), OK).Lock.Fence
}

func (r *rig) wantMarks(want string) {
	r.t.Helper()
	var got []string
	for _, k := range r.m.Live().Marks("ns", "", "", 0) {
		got = append(got, k.Name+":"+k.Key)
	}
	if strings.Join(got, " ") != want {
		r.t.Fatalf("marks %q, want %q", got, want)
	}
}

func TestMarkIsSetOnReleaseAndNeverReplaced(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.born = 1e18
	a, b := r.open("a", time.Hour), r.open("b", time.Hour)
	fence := a.lock("x")
	b.queue("x", noLimit)
	before, done := r.m.View(), a.fill(doneCommand("x", "k", fence, time.Minute))
	r.want(r.apply(done), OK)
	first := Mark{Name: "x", Key: "k", Owner: "a", Session: a.id, Fence: fence, Wall: r.wall(), Until: int64(r.now + time.Minute)}
	next := r.wantHolder("x", b)
	if _, ok := before.Mark("ns", "x", "k"); ok {
		t.Error("an earlier view has the mark")
	}
	r.m = restore(t, save(t, r.m.Live()))
	for _, c := range []Command{done, b.fill(doneCommand("x", "k", next, time.Hour))} {
		got := r.want(r.apply(c), OK)
		if k, _ := r.m.Live().Mark("ns", "x", "k"); k != first || got.Lock.Fence != fence {
			t.Fatalf("got mark %+v and reply %+v, want mark %+v", k, got.Lock, first)
		}
	}
	r.wantHolder("x", nil)
	r.pass(time.Minute - 1).tick()
	r.wantMarks("x:k")
	r.pass(1).tick()
	r.wantMarks("")
	if v := r.m.snapshotVersion(); v != defaultSnapshotVersion {
		t.Errorf("without marks snapshots are of version %d", v)
	}
}

func TestLockDoneRequiresExclusiveHold(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, b := r.open("a", time.Hour), r.open("b", time.Hour)
	own, forced, twice := a.lock("own"), a.lock("forced"), a.lock("twice")
	r.want(r.apply(forceCommand("forced", forced, false)), OK)
	r.want(a.do(Command{Kind: KindLockAcquire, Name: "twice", Body: &Acquire{Mode: Exclusive, Reentrant: true, Holding: []uint64{twice}}}), OK)
	for _, c := range []struct {
		name  string
		fence uint64
		code  Code
	}{
		{"forced", forced, CodeNotHeld}, {"own", forced, CodeNotHeld}, {"twice", twice, CodeBadRequest},
		{"shared", a.do(want{mode: Shared}.of("shared")).Lock.Fence, CodeBadRequest},
		{"permits", a.do(want{mode: Semaphore, limit: 2}.of("permits")).Lock.Fence, CodeBadRequest},
	} {
		if code, why := r.m.Live().CheckJobStart("ns", c.name, c.fence); code != c.code || why == "" {
			t.Errorf("CheckJobStart(%s) = %v, %q", c.name, code, why)
		}
		r.want(a.do(doneCommand(c.name, "k", c.fence, time.Hour)), c.code)
	}
	r.want(b.do(doneCommand("own", "k", own, time.Hour)), CodeNotHeld)
	for _, key := range []string{"", "a\x00b", "\xff", strings.Repeat("k", 513)} {
		r.want(a.do(doneCommand("own", key, own, time.Hour)), CodeBadRequest)
	}
	for _, keep := range []int64{MinKeep - 1, MaxKeep + 1} {
		r.want(a.do(doneCommand("own", "k", own, time.Duration(keep))), CodeBadRequest)
	}
	r.wantHolder("own", a)
	r.wantMarks("")
}

func TestUnmarkIgnoresNamesWithSamePrefix(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.open("a", time.Hour)
	for _, k := range [][2]string{{"x", "1"}, {"x", "10"}, {"x", "22"}, {"xy", "1"}} {
		a.job(k[0], k[1], time.Minute)
	}
	r.openIn("other", "b").job("x", "1", time.Hour)
	for _, c := range []struct {
		key     string
		deleted uint64
		left    string
	}{{"2", 0, "x:1 x:10 x:22 xy:1"}, {"1", 1, "x:10 x:22 xy:1"}, {"", 2, "xy:1"}} {
		if got := r.want(a.do(unmarkCommand("x", c.key)), OK).Lock.Entries; got != c.deleted {
			t.Errorf("%q: %d are deleted", c.key, got)
		}
		r.wantMarks(c.left)
	}
	a.job("x", "1", time.Hour)
	r.pass(time.Minute).tick() // the deleted mark's expiry
	r.wantMarks("x:1")
	if n := r.m.Live().Counts().Marks; n != 2 {
		t.Errorf("%d marks in all namespaces", n)
	}
}

func TestJobQuotaRejectsNewJobsButMarksRunningOnes(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, b := r.open("a", time.Hour), r.openIn("other", "b")
	under, late, other := a.lock("under"), a.lock("late"), b.lock("x")
	fill := func(to int) {
		for n := r.m.marks.Len(); n < to; n++ {
			k := &Mark{Name: "x", Key: fmt.Sprint(n), Fence: uint64(100 + n), Until: MaxKeep}
			r.m.addMark(markID("ns", k.Name, k.Key), k)
		}
	}
	begins := func(ns, name string, fence uint64) bool {
		_, why := r.m.Live().CheckJobStart(ns, name, fence)
		return why == ""
	}
	do := func(c Command, code Code) { t.Helper(); r.want(r.quiet(a.fill(c)).Replies[0], code) }
	if fill(MaxMarksPerNamespace - 1); !begins("ns", "under", under) {
		t.Error("the last job within the quota was rejected")
	}
	if fill(MaxMarksPerNamespace); begins("ns", "late", late) || !begins("other", "x", other) {
		t.Error("the quota is not that of one namespace")
	}
	do(doneCommand("under", "k", under, time.Hour), OK)
	fill(MaxMarksPerNamespace + SpareMarks)
	do(doneCommand("late", "k", late, time.Hour), CodeQuota)
	do(unmarkCommand("x", ""), OK)
	r.want(a.do(doneCommand("late", "k", late, time.Hour)), OK)
}

// markVerb generates a done or unmark command.
func (w *workload) markVerb(c *Command, s *session) {
	key := []string{"", "k1", "k2", "k3"}[w.pick(4)]
	if w.pick(5) == 0 {
		c.Kind, c.Body = KindLockUnmark, &Unmark{Key: key}
		return
	}
	c.Kind, c.Body = KindLockDone, &Done{Fence: uint64(w.pick(20)), Key: key, Keep: int64(w.pick(6)) * int64(30*time.Second)}
	if s != nil {
		w.aim(c, s, func(t *ticket) { c.Body.(*Done).Fence = t.fence })
	}
}

func TestMarkQuotaUsageFollowsFullestNamespace(t *testing.T) {
	t.Parallel()
	m := New()
	for ns, marks := range map[string]int{"a": 10, "b": MaxMarksPerNamespace / 100, "c": 20} {
		for n := range marks {
			k := &Mark{Name: "x", Key: strconv.Itoa(n), Fence: uint64(n + 1), Until: MaxKeep}
			m.addMark(markID(ns, k.Name, k.Key), k)
		}
	}
	if got := m.Live().MarkQuotaUsed(); got != 0.01 {
		t.Errorf("got %v, want 0.01", got)
	}
}
