package service

import (
	"fmt"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// shown formats each step: start time, locks per second, and p50 and p99 latency in milliseconds.
func shown(m *coorddv1.Activity) (text string) {
	for _, s := range m.GetSamples() {
		ms := func(d time.Duration) int64 { return d.Round(time.Millisecond).Milliseconds() }
		text += fmt.Sprintf("%s %v %d %d; ", s.GetAt().AsTime().Format("04:05"), s.GetLocksPerS(), ms(s.GetCommitP50().AsDuration()), ms(s.GetCommitP99().AsDuration()))
	}
	return text
}

func TestActivityIsReportedInSteps(t *testing.T) {
	t.Parallel()
	begin := time.Date(2026, 5, 1, 8, 0, 2, 0, time.UTC)
	at := func(seconds float64) time.Time { return begin.Add(time.Duration(seconds * 1e9)) }
	a := newActivity(begin)
	if got := shown(a.message(at(2.9))); got != "" {
		t.Errorf("a step is shown before its end: %s", got)
	}
	a.granted(at(2.9), 10)
	a.granted(at(3), 5) // 08:00:05
	for i := range 100 {
		a.committed(at(7.9), time.Duration(1+i/98*49)*time.Millisecond)
	}
	// Idle steps are reported as zero.
	a.granted(at(18), 1)
	if got, want := shown(a.message(at(23))), "00:00 2 0 0; 00:05 1 1 50; 00:10 0 0 0; 00:15 0 0 0; 00:20 0.2 0 0; "; got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
	// Ten minutes are reported, regardless of earlier reads.
	m := a.message(at(613))
	if n := len(m.GetSamples()); n != activitySteps || m.GetStep().AsDuration() != 5*time.Second {
		t.Errorf("%d steps of %v", n, m.GetStep().AsDuration())
	}
	if got := shown(&coorddv1.Activity{Samples: m.GetSamples()[:3]}); got != "00:15 0 0 0; 00:20 0.2 0 0; 00:25 0 0 0; " {
		t.Errorf("the oldest: %s", got)
	}
	a.granted(at(5000), 1)
	for _, s := range a.message(at(5003)).GetSamples()[:activitySteps-1] {
		if s.GetLocksPerS() != 0 {
			t.Errorf("after an hour: %v", s)
		}
	}
}

func TestActivityOutlivesLeaderAndRestart(t *testing.T) {
	t.Parallel()
	begin := time.Date(2026, 5, 1, 8, 0, 0, 0, time.UTC)
	at := func(seconds int) time.Time { return begin.Add(time.Duration(seconds) * time.Second) }
	leader, follower := newActivity(begin), newActivity(at(1))
	leader.committed(at(4), 2*time.Millisecond)
	follower.granted(at(4), 10)
	leader.committed(at(6), 7*time.Millisecond)
	follower.recordRemote(at(7), append(leader.report(at(7)), "malformed", "1 2 3"))
	const want = "00:00 2 2 2; 00:05 0 7 7; 00:10 0 0 0; "
	if got := shown(follower.message(at(15))); got != want {
		t.Errorf("follower: %s\nwant %s", got, want)
	}
	if got := append(leader.report(at(15)), follower.report(at(15))...); len(got) > 0 {
		t.Errorf("idle nodes report %q", got)
	}
	restarted := newActivity(at(16))
	restarted.granted(at(17), 5)
	restarted.restore(at(21), follower.message(at(21)))
	if got, want := shown(restarted.message(at(21))), want+"00:15 1 0 0; "; got != want {
		t.Errorf("restarted node: %s\nwant %s", got, want)
	}
}
