package coorddtest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/coorddtest"
)

func succeed(context.Context, *client.Lock) error { return nil }

func wantOnce(t *testing.T, c *client.Client, key string, ran bool, opts ...client.LockOption) {
	t.Helper()
	if r, err := c.Once(t.Context(), "job", key, succeed, opts...); err != nil || r.Ran != ran || (r.Mark == nil) != ran {
		t.Errorf("%s: got %+v, %v; want Ran = %t", key, r, err, ran)
	}
}

func TestJobWaiterRunsOnlyAfterFailure(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	a, b := s.Client(), s.Client()
	wantOnce(t, a, "earlier", true)
	for key, result := range map[string]error{"good": nil, "bad": errors.New("failed")} {
		waited := make(chan struct{})
		r, err := a.Once(t.Context(), "job", key, func(context.Context, *client.Lock) error {
			wantOnce(t, b, "earlier", false)
			for _, tried := range []string{key, "another"} {
				_, err := b.Once(t.Context(), "job", tried, succeed, client.Wait(0))
				if _, locked := errors.AsType[*client.LockedError](err); !locked || errors.Is(err, client.ErrRunning) != (tried == key) {
					t.Errorf("%s beside %s: %v", tried, key, err)
				}
			}
			go func() {
				defer close(waited)
				wantOnce(t, b, key, result != nil)
			}()
			s.AwaitQueued("job", 1)
			return result
		})
		if !r.Ran || !errors.Is(err, result) {
			t.Fatalf("%s: %+v, %v", key, r, err)
		}
		<-waited
		wantOnce(t, a, key, false)
	}
}

func TestJobRunsAgainAfterLockLoss(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	for key, mishap := range map[string]func(*client.Client, *client.Lock){
		"paused":   func(c *client.Client, _ *client.Lock) { s.PauseClient(c, time.Minute) },
		"expired":  func(c *client.Client, _ *client.Lock) { s.ExpireClient(c) },
		"released": func(_ *client.Client, l *client.Lock) { _ = l.Unlock(t.Context()) },
		"panic":    func(*client.Client, *client.Lock) { panic("panic") },
	} {
		func() {
			defer func() {
				if p := recover(); p != nil && p != key {
					panic(p)
				}
			}()
			c := s.Client()
			if _, err := c.Once(t.Context(), "job", key, func(_ context.Context, l *client.Lock) error { mishap(c, l); return nil }); err == nil {
				t.Errorf("%s: no error", key)
			}
		}()
		wantOnce(t, s.Client(), key, true)
	}
}

func TestMarksAreListedDeletedAndExpire(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	c := s.Client(client.WithOwner("me"))
	s.DropReply(1, coorddtest.Verb("lock.done"))
	wantOnce(t, c, "short", true, client.KeepMark(time.Minute))
	period, err := c.PeriodKey(t.Context(), "job", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	wantOnce(t, c, period, true)
	s.Advance(61 * time.Second)
	if next, err := c.PeriodKey(t.Context(), "job", time.Minute); err != nil || next <= period {
		t.Errorf("after %s comes %s (%v)", period, next, err)
	}
	wantOnce(t, c, "short", true)
	for _, want := range []bool{true, false} {
		if was, err := c.Unmark(t.Context(), "job", "short"); was != want || err != nil {
			t.Errorf("unmark: %t, %v", was, err)
		}
	}
	n := 0
	for k, err := range c.ListMarks(t.Context(), "j") {
		if n++; err != nil || k.Key != period || k.Owner != "me" {
			t.Errorf("%+v, %v", k, err)
		}
	}
	if n != 1 {
		t.Errorf("%d marks", n)
	}
	for key, keep := range map[string]time.Duration{"": time.Hour, "\xff": time.Hour, "k": -1} {
		if r, err := c.Once(t.Context(), "job", key, succeed, client.KeepMark(keep)); r.Ran || !errors.Is(err, client.ErrBadRequest) {
			t.Errorf("%q for %v: %+v, %v", key, keep, r, err)
		}
	}
}

func TestJobCronKeyFollowsTestClock(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	c := s.Client()
	key := func(elapsed time.Duration) string {
		t.Helper()
		key, err := c.CronKey(t.Context(), "job", "*/5 * * * *", "", elapsed)
		if err != nil {
			t.Fatal(err)
		}
		return key
	}
	first := key(0)
	s.Advance(10 * time.Minute)
	if now, before := key(0), key(20*time.Minute); now <= first || before >= first {
		t.Errorf("the keys are out of order: %s, %s, %s", before, first, now)
	}
	if _, err := c.PeriodKey(t.Context(), "job", time.Minute); err != nil {
		t.Errorf("Advance counts as a clock jump: %v", err)
	}
}

func TestJobBecomesOverdueOnTestClock(t *testing.T) {
	t.Parallel()
	s := coorddtest.New(t)
	c := s.Client()
	wantJobs := func(state client.JobState, want int) {
		t.Helper()
		got := 0
		for _, err := range c.ListJobs(t.Context(), "", state) {
			if err != nil {
				t.Fatalf("ListJobs(%q) failed: %v", state, err)
			}
			got++
		}
		if got != want {
			t.Errorf("ListJobs(%q) returned %d jobs, want %d", state, got, want)
		}
	}
	wantOnce(t, c, "", true, client.Cron("* * * * *", ""))
	wantJobs(client.JobOK, 1)
	wantJobs(client.JobOverdue, 0)
	s.Advance(3 * time.Minute)
	wantJobs(client.JobOverdue, 1)
	for _, want := range []bool{true, false} {
		if deleted, err := c.ForgetJob(t.Context(), "job"); deleted != want || err != nil {
			t.Errorf("ForgetJob returned %t, %v, want %t", deleted, err, want)
		}
	}
	wantJobs(client.JobOverdue, 0)
	wantJobs("", 1) // the mark remains
	_, err := c.JobInfo(t.Context(), "unknown")
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != "NOT_FOUND" {
		t.Errorf("JobInfo of an unknown job returned %v, want NOT_FOUND", err)
	}
}
