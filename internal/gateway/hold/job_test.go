package hold

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// plainKey is a Key that does not encrypt.
type plainKey struct{}

func (plainKey) Nonce() []byte                     { return []byte("nonce") }
func (plainKey) Seal(plain []byte) []byte          { return plain }
func (plainKey) Open(sealed []byte) ([]byte, bool) { return sealed, true }

func scheduled(now int64) Spec {
	spec := acquire(0)
	spec.Key, spec.Job = plainKey{}, &coorddv1.LockOnceRequest{Cron: "* * * * *", Timezone: "UTC", Time: timestamppb.New(time.Unix(now, 0))}
	return spec
}

func TestJobRetryKeepsScheduledKey(t *testing.T) {
	t.Parallel()
	first := start(t, "upgraded", scheduled(0))
	first.reply(1, "lock.once", &coorddv1.LockOnceReply{Key: "first"})
	take := first.sent[1].request.(*coorddv1.LockTakeRequest)

	retry := start(t, "upgraded", scheduled(60))
	retry.reply(1, "lock.once", &coorddv1.LockOnceReply{Key: "second"})
	if got := retry.sent[1].request.(*coorddv1.LockTakeRequest).Fingerprint; got != take.Fingerprint {
		t.Errorf("the caller's time changes the fingerprint: %#x, %#x", take.Fingerprint, got)
	}
	retry.reply(2, "lock.take", &coorddv1.LockTakeReply{State: coorddv1.LockAcquireReply_GRANTED, Session: 3, Fence: 9, Repeated: true, Sealed: take.Sealed})
	if m := retry.sent[2].request.(*coorddv1.LockOnceRequest); m.Key != "first" || m.Cron != "" || m.Timezone != "" || m.Time != nil {
		t.Errorf("the retry confirms %v", m)
	}
}

func TestJobScheduleFailsClearlyAtOldLeader(t *testing.T) {
	t.Parallel()
	s := start(t, "", scheduled(0))
	s.reply(1, "lock.once", coorddv1.NewError(coorddv1.CodeBadRequest, "unknown field number 6 in coordd.v1.LockOnceRequest"))
	if s.want(coorddv1.CodeBadRequest); !strings.Contains(s.result.Err.Message, "upgrade all nodes") || len(s.sent) != 1 {
		t.Errorf("%v after %v", s.result.Err, s.sent)
	}
}

func TestJobBoundaryWarningReachesCaller(t *testing.T) {
	t.Parallel()
	spec := acquire(0)
	spec.Job = &coorddv1.LockOnceRequest{Per: durationpb.New(time.Minute)}
	s := start(t, "upgraded", spec)
	s.reply(1, "lock.once", &coorddv1.LockOnceReply{Key: "k", Warning: "near"})
	s.reply(2, "lock.take", granted)
	s.reply(3, "lock.once", &coorddv1.LockOnceReply{Key: "k"})
	if s.want(""); s.result.Warning != "near" {
		t.Errorf("%+v", s.result)
	}
}

// replyToLast responds to the latest attempt.
func (s *script) replyToLast(verb string, reply proto.Message) {
	s.t.Helper()
	s.reply(len(s.sent), verb, reply)
}

func (s *script) lastRequest() proto.Message { return s.sent[len(s.sent)-1].request }

// outage rejects all attempts for d, or until the request responds.
func (s *script) outage(verb string, d time.Duration) {
	s.t.Helper()
	s.noQuorum = true
	for end := s.now + d; s.now < end && s.result == nil; {
		s.replyToLast(verb, noLeader)
		if s.result == nil {
			s.tick()
		}
	}
	s.noQuorum = false
}

func waitingJob(wait time.Duration) Spec {
	spec := acquire(wait)
	spec.Job = scheduled(0).Job
	return spec
}

func TestJobWaitCoversOutageAtEveryStep(t *testing.T) {
	t.Parallel()
	s := start(t, "upgraded", waitingJob(time.Hour))
	s.outage("lock.once", 3*time.Minute)
	s.want("no response")
	m := s.lastRequest().(*coorddv1.LockOnceRequest)
	if got := m.Elapsed.AsDuration(); got != s.now {
		t.Errorf("lock.once has elapsed %v, want %v", got, s.now)
	}
	if got, want := m.Time.AsTime(), time.Unix(0, 0).Add(s.now); !got.Equal(want) {
		t.Errorf("lock.once has time %v, want %v", got, want)
	}
	s.replyToLast("lock.once", &coorddv1.LockOnceReply{Key: "k"})
	s.outage("lock.take", time.Minute)
	s.replyToLast("lock.take", granted)
	s.noQuorum = true
	s.replyToLast("lock.once", noLeader)
	s.outage("session.keepalive", time.Minute)
	s.replyToLast("session.keepalive",
		&coorddv1.SessionReply{Deadline: int64(time.Minute), Holds: []*coorddv1.Hold{{Name: "x", Fence: 9}}})
	s.replyToLast("lock.once", &coorddv1.LockOnceReply{Key: "k"})
	s.want("")
	if s.result.ExpiresIn == 0 {
		t.Error("the grant after the outage expires in 0s, want a renewed lease")
	}
}

func TestJobOutageEndsRequest(t *testing.T) {
	t.Parallel()
	keyed := waitingJob(time.Minute)
	keyed.Key = plainKey{}
	for name, tc := range map[string]struct {
		spec Spec
		want time.Duration
	}{
		"with a wait":    {waitingJob(time.Minute), time.Minute},
		"without a wait": {waitingJob(0), 0},
		"with a key":     {keyed, 0},
	} {
		s := start(t, "upgraded", tc.spec)
		s.outage("lock.once", time.Hour)
		s.want(coorddv1.CodeNotLeader)
		if s.now != tc.want {
			t.Errorf("a job %s failed after %v, want %v", name, s.now, tc.want)
		}
	}
}

func TestJobByTimeFallsBackAtOldLeader(t *testing.T) {
	t.Parallel()
	for byTime, wantWarnings := range map[bool]int{true: 1, false: 0} {
		spec := scheduled(0)
		spec.Job.ByTime = &byTime
		s := start(t, "upgraded", spec)
		read := func() {
			s.replyToLast("lock.once", coorddv1.NewError(coorddv1.CodeBadRequest, "unknown field number 10"))
			if m := s.lastRequest().(*coorddv1.LockOnceRequest); m.ByTime != nil {
				t.Errorf("the retry is %v, want no by_time", m)
			}
			s.replyToLast("lock.once", &coorddv1.LockOnceReply{Key: "k"})
		}
		read()
		s.replyToLast("lock.take", granted)
		read()
		s.want("")
		if got := strings.Count(s.result.Warning, "by_time"); got != wantWarnings {
			t.Errorf("by_time=%t returned %q, want %d warnings", byTime, s.result.Warning, wantWarnings)
		}
	}
}

func TestJobFailureFallsBackToRelease(t *testing.T) {
	t.Parallel()
	for _, recording := range []bool{false, true} {
		s := start(t, "upgraded", Spec{Op: Release, Token: Token{Session: 3}, Failure: new(coorddv1.LockFailRequest)})
		s.replyToLast("lock.once", &coorddv1.LockOnceReply{Recording: recording})
		if recording {
			s.replyToLast("session.keepalive", &coorddv1.SessionReply{Holds: []*coorddv1.Hold{{Name: "x", Fence: 9}}})
			s.replyToLast("lock.fail", coorddv1.NewError(coorddv1.CodeDenied, ""))
		}
		s.replyToLast("session.close", &coorddv1.SessionCloseReply{Released: 1})
		s.want("")
	}
}

func TestJobScheduleIsOmittedFromFullMetadata(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]string{4000: "* * * * *", 4080: ""} {
		spec := scheduled(0)
		spec.Take.Metadata = map[string]string{"a": strings.Repeat("x", size)}
		s := start(t, "upgraded", spec)
		s.replyToLast("lock.once", &coorddv1.LockOnceReply{Key: "k"})
		if got := s.lastRequest().(*coorddv1.LockTakeRequest).Metadata[coorddv1.OnceCronMetadata]; got != want {
			t.Errorf("lock.take with %d bytes of metadata has the schedule %q, want %q", size, got, want)
		}
	}
}

func TestJobReportsHowLongItsStartWaited(t *testing.T) {
	t.Parallel()
	const scheduledKey = "2026-12-22T01:00:00Z/cron/24h"
	hour := durationpb.New(time.Hour)
	for name, tc := range map[string]struct {
		job  *coorddv1.LockOnceRequest
		want bool
	}{
		"plain key":                     {&coorddv1.LockOnceRequest{Key: "k"}, true},
		"scheduled key with elapsed":    {&coorddv1.LockOnceRequest{Key: scheduledKey, Elapsed: hour}, true},
		"scheduled key without elapsed": {&coorddv1.LockOnceRequest{Key: scheduledKey}, false},
	} {
		spec := acquire(time.Hour)
		spec.Job = tc.job
		s := start(t, "upgraded", spec)
		s.outage("lock.once", time.Minute)
		var want time.Duration
		if tc.want {
			want = tc.job.Elapsed.AsDuration() + s.now
		}
		if got := s.lastRequest().(*coorddv1.LockOnceRequest).Elapsed.AsDuration(); got != want {
			t.Errorf("%s: lock.once has elapsed %v, want %v", name, got, want)
		}
	}
}

func TestJobWithoutElapsedIsAlsoCheckedWithMeasuredWait(t *testing.T) {
	t.Parallel()
	const key = "2026-12-22T01:00:00Z/cron/24h"
	incomplete := &coorddv1.LockOnceReply{Key: key}
	warning := &coorddv1.LockOnceReply{Key: key, Warning: "may be complete"}
	done := &coorddv1.LockOnceReply{Key: key, Mark: &coorddv1.Mark{Key: key}}
	stale := coorddv1.NewError(coorddv1.CodeRequestStale, "")
	type result struct {
		Done          bool
		Code, Warning string
	}
	for name, tc := range map[string]struct {
		wait                        time.Duration
		withElapsed, withoutElapsed proto.Message // the leader's responses; nil if no read is expected
		want                        result
	}{
		"backfill":                  {0, nil, warning, result{Warning: warning.Warning}},
		"backfill after a wait":     {time.Minute, incomplete, warning, result{Warning: warning.Warning}},
		"completed during the wait": {time.Minute, done, nil, result{Done: true}},
		"completed before the wait": {time.Minute, incomplete, done, result{Done: true}},
		"wait outlasts the record":  {time.Minute, stale, nil, result{Code: stale.Code}},
	} {
		t.Run(name, func(t *testing.T) {
			spec := acquire(time.Hour)
			spec.Job = &coorddv1.LockOnceRequest{Key: key}
			s := start(t, "upgraded", spec)
			s.outage("lock.once", tc.wait)
			s.replyToLast("lock.once", incomplete)
			s.replyToLast("lock.take", granted)
			respond := func(want *durationpb.Duration, reply proto.Message) {
				if reply == nil {
					return
				}
				if got := s.lastRequest().(*coorddv1.LockOnceRequest).Elapsed; !proto.Equal(got, want) {
					t.Fatalf("lock.once has elapsed %v, want %v", got, want)
				}
				s.replyToLast("lock.once", reply)
			}
			respond(durationpb.New(s.now), tc.withElapsed)
			respond(nil, tc.withoutElapsed)
			if s.result == nil { // the gateway releases the lock first
				s.replyToLast("lock.once", new(coorddv1.LockOnceReply))
				s.replyToLast("session.close", &coorddv1.SessionCloseReply{Released: 1})
			}
			s.want(tc.want.Code)
			got := result{s.result.JobDone, s.result.Err.GetCode(), s.result.Warning}
			if got != tc.want {
				t.Errorf("the start returned %+v, want %+v", got, tc.want)
			}
		})
	}
}

func TestJobOmitsElapsedForOldLeader(t *testing.T) {
	t.Parallel()
	spec := acquire(0)
	spec.Job = &coorddv1.LockOnceRequest{Key: "k", Elapsed: durationpb.New(time.Hour)}
	s := start(t, "upgraded", spec)
	s.replyToLast("lock.once", coorddv1.NewError(coorddv1.CodeBadRequest, "timezone and elapsed require cron"))
	if m := s.lastRequest().(*coorddv1.LockOnceRequest); m.Elapsed != nil || s.result != nil {
		t.Errorf("the retry is %v and the result %+v, want a request without elapsed", m, s.result)
	}
}
