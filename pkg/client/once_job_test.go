package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/verb"
)

type reportedFailure string

func (reportedFailure) Error() string           { return "secret" }
func (reportedFailure) ExitCode() int           { return 7 }
func (f reportedFailure) FailureReason() string { return string(f) }

func jobSucceeds(context.Context, *Lock) error { return nil }

// wantAttempts compares a job's attempts, newest first, in the form OUTCOME:REASON[:EXIT].
func wantAttempts(t *testing.T, c *Client, name string, want ...string) {
	t.Helper()
	info, err := c.JobInfo(t.Context(), name)
	check(t, err)
	var got []string
	for _, a := range info.Attempts {
		text := fmt.Sprintf("%s:%s", a.Outcome, a.Reason)
		if a.ExitCode != nil {
			text += fmt.Sprintf(":%d", *a.ExitCode)
		}
		got = append(got, text)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("attempts of job %q (-want +got):\n%s", name, diff)
	}
}

func TestJobReportsFailureWithoutMessage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newRig(t).connect(t)
		for want, cause := range map[string]error{
			"FAILED:*fs.PathError":    fmt.Errorf("secret: %w", &fs.PathError{Path: "secret", Err: fs.ErrExist}),
			"FAILED:context canceled": fmt.Errorf("secret: %w", context.Canceled),
			"FAILED:disk full:7":      errors.Join(reportedFailure("disk\xff full")),

			"FAILED:" + strings.Repeat("€", 42) + ":7": reportedFailure(strings.Repeat("€", 1000)),
		} {
			_, err := c.Once(t.Context(), want, "k", func(context.Context, *Lock) error { return cause })
			if err != cause {
				t.Errorf("Once returned %v, want %v", err, cause)
			}
			wantAttempts(t, c, want, want)
		}
		defer func() {
			if p := recover(); p != "secret" {
				t.Errorf("Once panicked with %v, want the function's value", p)
			}
			wantAttempts(t, c, "panics", "FAILED:panic")
		}()
		_, _ = c.Once(t.Context(), "panics", "k", func(context.Context, *Lock) error { panic("secret") })
	})
}

func TestJobFailFallsBackToRelease(t *testing.T) {
	for name, test := range map[string]struct {
		fates map[string]Fate
		limit time.Duration
	}{
		"denied":     {map[string]Fate{"lock.fail": {Refuse: coorddv1.CodeDenied}}, 100 * time.Millisecond},
		"not routed": {map[string]Fate{"lock.fail": {NoResponders: true}}, defaultTimeout},
		"old leader": {map[string]Fate{
			"lock.once": {Answer: &coorddv1.LockOnceReply{Key: "k"}},
			"lock.fail": {NoResponders: true},
		}, 100 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRig(t)
				r.Script(func(m Message) Fate { return test.fates[m.Verb] })
				c := r.connect(t, WithTimeout(defaultTimeout))
				j, err := c.BeginJob(t.Context(), "job", "k")
				check(t, err)
				began := time.Now()
				check(t, j.Fail(t.Context(), reportedFailure("reason")))
				if took := time.Since(began); took > test.limit {
					t.Errorf("Fail took %v, want at most %v", took, test.limit)
				}
				wantAttempts(t, c, "job", "FAILED:released")
			})
		})
	}
}

// The outage begins with each request of the start in turn.
func TestJobWaitCoversOutageAtEveryStep(t *testing.T) {
	const ttl = 15 * time.Second
	for _, step := range []struct {
		name, verb string
		nth        int
	}{
		{"key lookup", "lock.once", 1}, {"mark check", "lock.once", 2}, {"session", "session.open", 1},
		{"acquire", "lock.acquire", 1}, {"confirmation", "lock.once", 3},
	} {
		for _, outage := range []time.Duration{4 * time.Second, 3 * time.Minute} {
			t.Run(fmt.Sprint(step.name, "/", outage), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					r := newRig(t)
					c := r.connect(t, shortTimeout, WithTTL(ttl))
					began := time.Now()
					seen := 0
					r.Script(func(m Message) Fate {
						if m.Verb == step.verb {
							seen++
						}
						return Fate{NoResponders: seen >= step.nth && time.Since(began) < outage}
					})
					j, err := c.BeginJob(t.Context(), "job", "", Cron("* * * * *", ""), Wait(time.Hour))
					check(t, err)
					if took := time.Since(began); took < outage {
						t.Fatalf("BeginJob returned after %v, want an outage of %v", took, outage)
					}
					if want := began.Truncate(time.Minute); !j.ScheduledTime().Equal(want) {
						t.Errorf("BeginJob selected the run of %v, want %v", j.ScheduledTime(), want)
					}
					check(t, j.Done(t.Context()))
					if outage < ttl {
						wantAttempts(t, c, "job", "OK:")
					}
				})
			})
		}
	}
}

func TestJobWaitCoversFirstConnection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		var address switchable
		c := connectTo(t, &address, shortTimeout, WithNATSOptions(nats.RetryOnFailedConnect(true)))
		want := time.Now().Add(-time.Hour).Truncate(time.Minute)
		time.AfterFunc(90*time.Second, func() { address.Store(r.front) })
		j, err := c.BeginJob(t.Context(), "job", "", Cron("* * * * *", ""), StartedAgo(time.Hour), Wait(time.Hour))
		check(t, err)
		if !j.ScheduledTime().Equal(want) {
			t.Errorf("BeginJob selected the run of %v, want %v", j.ScheduledTime(), want)
		}
	})
}

func TestJobByTimeWaiterSkipsWithoutFailure(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const daily, hourly = "2026-01-01T00:00:00Z/cron/24h", "2026-01-01T00:00:00Z/cron/1h"
		r := newRig(t)
		j, err := r.connect(t).BeginJob(t.Context(), "job", daily, ByTime(true))
		check(t, err)
		c := r.connect(t)
		result := inBackground(func() error {
			_, err := c.Once(t.Context(), "job", hourly, jobSucceeds, ByTime(true))
			return err
		})
		check(t, j.Done(t.Context()))
		check(t, <-result)
		wantAttempts(t, c, "job", "OK:")
		if deleted, err := c.UnmarkByTime(t.Context(), "job", hourly); !deleted || err != nil {
			t.Errorf("UnmarkByTime returned %t, %v, want true", deleted, err)
		}
	})
}

func TestJobWaitLimitsKeyLookup(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t, shortTimeout)
		defer r.outage()()
		for _, wait := range []time.Duration{0, 10 * time.Second} {
			began := time.Now()
			_, err := c.BeginJob(t.Context(), "job", "", Period(time.Hour), Wait(wait))
			if took := time.Since(began); !errors.Is(err, ErrNoLeader) || took < wait || took > wait+2*time.Second {
				t.Errorf("BeginJob returned %v after %v, want ErrNoLeader after %v", err, took, wait)
			}
		}
	})
}

func TestJobByTimeKeepsKeyAcrossScheduleEdit(t *testing.T) {
	bubble(t, func(t *testing.T) { // starts at midnight UTC
		c := newRig(t).connect(t)
		first, err := c.BeginJob(t.Context(), "job", "", Cron("0 0 * * *", ""), ByTime(true))
		check(t, err)
		check(t, first.Fail(t.Context(), nil))
		retried, err := c.BeginJob(t.Context(), "job", "", Cron("0 0,12 * * *", ""), ByTime(true))
		check(t, err)
		if retried.Key() != first.Key() {
			t.Errorf("the retry has key %q, want %q", retried.Key(), first.Key())
		}
		check(t, retried.Done(t.Context()))
		for _, byTime := range []bool{true, false} {
			r, err := c.Once(t.Context(), "job", "", jobSucceeds, Cron("0 * * * *", ""), ByTime(byTime))
			if err != nil || r.Ran == byTime {
				t.Errorf("Once with ByTime(%t) returned %+v, %v, want Ran = %t", byTime, r, err, !byTime)
			}
		}
	})
}

func TestJobRunsByTimeAtOldLeaderWithOneWarning(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := withOnceLeader(t, func(r *coorddv1.LockOnceRequest) (string, *coorddv1.Error) {
			if r.ByTime != nil {
				return "", coorddv1.NewError(coorddv1.CodeBadRequest, "unknown field number 10 in LockOnceRequest")
			}
			return "k", nil
		})
		var warnings []string
		ctx := callopt.With(t.Context(), func(o *callopt.Options) {
			o.OnWarning = func(w string) { warnings = append(warnings, w) }
		})
		q := c.newJobReader("job", jobOptions{cron: &cronSchedule{expr: "@daily"}, byTime: new(true)})
		for range 2 {
			if key, err := q.resolveKey(ctx); key != "k" || err != nil {
				t.Errorf("resolveKey returned %q, %v, want k", key, err)
			}
		}
		if len(warnings) != 1 {
			t.Errorf("resolveKey reported %q, want one warning", warnings)
		}
		if _, err := c.JobInfo(ctx, "job"); !errors.Is(err, ErrBadRequest) {
			t.Errorf("JobInfo returned %v, want ErrBadRequest", err)
		}
	})
}

func TestJobWarnsIfMarkedAfterCancellation(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newRig(t).connect(t)
		var warnings []string
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ctx = callopt.With(ctx, func(o *callopt.Options) {
			o.OnWarning = func(w string) { warnings = append(warnings, w) }
		})
		_, err := c.Once(ctx, "job", "finished", jobSucceeds)
		check(t, err)
		_, err = c.Once(ctx, "job", "canceled", func(context.Context, *Lock) error {
			cancel()
			return nil
		})
		check(t, err)
		if len(warnings) != 1 || !strings.Contains(warnings[0], "incomplete") {
			t.Errorf("Once reported %q, want one warning about incomplete work", warnings)
		}
		wantAttempts(t, c, "job", "OK:", "OK:")
	})
}

// The test is not parallel, because it redirects the process's default logger.
func TestJobWarningUsesDefaultLoggerUnlessConfigured(t *testing.T) {
	out := captureDefaultLog(t)
	for warning, opts := range map[string][]Option{"visible": nil, "hidden": {WithLogger(nil)}} {
		cfg, err := newConfig(opts)
		check(t, err)
		cfg.warnAboutJob(t.Context(), "job", "k", warning)
	}
	if got := out.String(); !strings.Contains(got, "visible") || strings.Contains(got, "hidden") {
		t.Errorf("the default logger received %q, want only the visible warning", got)
	}
}

func TestJobOmitsScheduleAtMetadataLimit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newRig(t).connect(t)
		full := Meta(map[string]string{"x": strings.Repeat("x", verb.MaxMetadataBytes-10)})
		if r, err := c.Once(t.Context(), "job", "k", jobSucceeds, full, Cron("@daily", "")); err != nil || !r.Ran {
			t.Errorf("Once returned %+v, %v, want a run", r, err)
		}
	})
}
