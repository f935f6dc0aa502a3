package hold

import (
	"bytes"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// The simulator checks this package's guarantees under faults. These tests pin the most important
// message orderings.

// script is an Env in which the test plays the leader.
type script struct {
	t            *testing.T
	r            *Request
	now          time.Duration
	cluster      string
	noQuorum     bool
	disconnected bool
	sent         []sent
	secrets      byte
	result       *Result
}

type sent struct {
	verb           string
	urgent         bool
	request, reply proto.Message
}

func (s *script) Send(_ uint64, verb, _ string, urgent bool, request, reply proto.Message) *coorddv1.Error {
	s.sent = append(s.sent, sent{verb, urgent, request, reply})
	return nil
}
func (s *script) Now() time.Duration                   { return s.now }
func (s *script) Unanswered()                          {}
func (s *script) Watch(uint64)                         {}
func (s *script) Respond(r Result)                     { s.result = &r }
func (s *script) Secret() []byte                       { s.secrets++; return bytes.Repeat([]byte{s.secrets}, SecretBytes) }
func (s *script) Jitter(d time.Duration) time.Duration { return d }
func (s *script) VersionLimit() uint32                 { return 0 }
func (s *script) Cluster() string                      { return s.cluster }
func (s *script) Index() uint64                        { return 7 }
func (s *script) Disconnected() bool                   { return s.disconnected }
func (s *script) Retries(*coorddv1.Error) bool         { return true }
func (s *script) NoQuorum() bool                       { return s.noQuorum }

func start(t *testing.T, cluster string, spec Spec) *script {
	s := &script{t: t, cluster: cluster}
	spec.Name, spec.Timeout = "x", 5*time.Second
	s.r = New(s, spec)
	s.r.Start()
	return s
}

func acquire(wait time.Duration) Spec {
	return Spec{Take: &coorddv1.LockTakeRequest{Wait: durationpb.New(wait)}}
}

func (s *script) tick() {
	s.now = s.r.Deadline()
	s.r.Tick()
}

// reply responds to an attempt, counted from 1, which must be for the given verb.
func (s *script) reply(attempt int, verb string, reply proto.Message) {
	s.t.Helper()
	if len(s.sent) < attempt || s.sent[attempt-1].verb != verb {
		s.t.Fatalf("attempt %d is not %s: %v", attempt, verb, s.sent)
	}
	err, failed := reply.(*coorddv1.Error)
	if !failed {
		proto.Merge(s.sent[attempt-1].reply, reply)
	}
	s.r.Receive(uint64(attempt), err)
}

func (s *script) want(code string) {
	s.t.Helper()
	got := "no response"
	if s.result != nil {
		got = s.result.Err.GetCode()
	}
	if got != code {
		s.t.Fatalf("got %q, want %q", got, code)
	}
}

var (
	locked   = coorddv1.NewError(coorddv1.CodeLocked, "")
	noLeader = coorddv1.NewError(coorddv1.CodeNotLeader, "")
	granted  = &coorddv1.LockTakeReply{State: coorddv1.LockAcquireReply_GRANTED, Session: 3, Fence: 9}
)

func TestRejectionAfterAResend(t *testing.T) {
	t.Parallel()
	resent := func(cluster string) *script {
		s := start(t, cluster, acquire(0))
		s.tick()
		s.reply(1, "lock.take", locked)
		return s
	}
	resent("upgraded").want(coorddv1.CodeLocked)

	// Version 5 does not record the rejection, so the retry decides the outcome.
	s := resent("")
	s.want("no response")
	s.reply(2, "lock.take", granted)
	s.want("")

	s = resent("")
	s.reply(2, "lock.take", locked)
	s.want(coorddv1.CodeLocked)

	s = resent("")
	s.tick()
	s.reply(3, "lock.take", coorddv1.NewError(coorddv1.CodeDeadlineExceeded, ""))
	s.want(coorddv1.CodeTimeout)
}

func TestTakeIsOfVersion5UntilAllAreUpgraded(t *testing.T) {
	t.Parallel()
	s := start(t, "", acquire(0))
	if m := s.sent[0].request.(*coorddv1.LockTakeRequest); m.AfterIndex != 0 || m.Linger != nil || m.Fingerprint != 0 {
		t.Errorf("sent %v", m)
	}
	if s.reply(1, "lock.take", granted); s.result.Token.Cluster != "" {
		t.Errorf("the token names the cluster %q", s.result.Token.Cluster)
	}
}

func TestTakeSupersededIsResentWithNewIndex(t *testing.T) {
	t.Parallel()
	s := start(t, "upgraded", acquire(0))
	s.reply(1, "lock.take", &coorddv1.LockTakeReply{State: coorddv1.LockAcquireReply_CANCELLED, Index: 40})
	if got := s.sent[1].request.(*coorddv1.LockTakeRequest).AfterIndex; got != 40 {
		t.Errorf("after_index %d", got)
	}
	if s.reply(2, "lock.take", granted); s.result.Token.Cluster != "upgraded" || !s.r.Done() {
		t.Errorf("%+v", s.result)
	}
}

func TestLeaderAbsenceMeansNotExecuted(t *testing.T) {
	t.Parallel()
	release := Spec{Op: Release, Token: Token{Session: 3}}
	s := start(t, "upgraded", release)
	s.reply(1, "session.close", noLeader)
	s.want("no response") // an election is in progress
	s.tick()
	s.noQuorum = true
	s.reply(2, "session.close", noLeader)
	s.want(coorddv1.CodeNotLeader)

	s = start(t, "upgraded", release)
	s.noQuorum = true
	for s.tick(); s.result == nil; s.tick() { // the first attempt never receives a response
		s.reply(len(s.sent), "session.close", noLeader)
	}
	s.want(coorddv1.CodeTimeout)
}

func TestWaitIsCancelledBeforeStoppingNodeRejects(t *testing.T) {
	t.Parallel()
	waiting := func() *script {
		s := start(t, "upgraded", acquire(time.Minute))
		s.reply(1, "lock.take", &coorddv1.LockTakeReply{State: coorddv1.LockAcquireReply_QUEUED, Session: 3})
		s.r.Abort(noLeader, false)
		s.want("no response")
		return s
	}
	s := waiting()
	s.reply(3, "session.close", new(coorddv1.SessionCloseReply))
	s.want(coorddv1.CodeNotLeader)

	for s = waiting(); s.result == nil; {
		s.tick()
	}
	if s.want(coorddv1.CodeTimeout); s.r.Done() {
		t.Error("the cleanup stopped when the response was sent")
	}
}

// A retry on a node of another release must compute the same fingerprint.
func TestFingerprintIsStable(t *testing.T) {
	t.Parallel()
	r := New(nil, Spec{Name: "x", Owner: "a default", Job: &coorddv1.LockOnceRequest{Per: durationpb.New(time.Hour)},
		Take: &coorddv1.LockTakeRequest{Mode: coorddv1.Mode_EXCLUSIVE, Ttl: durationpb.New(time.Minute), Metadata: map[string]string{"b": "2", "a": "1"}}})
	if got := r.fingerprint(); got != 0x8bc232c04509c34b {
		t.Errorf("fingerprint %#x", got)
	}
}

func TestRetryIsFastOnlyWithoutLeader(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]time.Duration{
		coorddv1.CodeNotLeader: 70 * time.Millisecond,
		coorddv1.CodeBusy:      120 * time.Millisecond,
	} {
		s := start(t, "upgraded", acquire(0))
		for attempt := 1; attempt <= 4; attempt++ {
			s.reply(attempt, "lock.take", coorddv1.NewError(code, ""))
			s.tick()
		}
		if len(s.sent) != 5 || s.now != want {
			t.Errorf("%s: attempt %d was sent after %v, want attempt 5 after %v", code, len(s.sent), s.now, want)
		}
	}
}

func TestRetriesEndWhenCallerLeaves(t *testing.T) {
	t.Parallel()
	s := start(t, "upgraded", acquire(0))
	s.reply(1, "lock.take", coorddv1.NewError(coorddv1.CodeBusy, ""))
	s.disconnected = true
	s.tick()
	s.want(coorddv1.CodeBusy)
	if len(s.sent) != 1 {
		t.Errorf("the request sent %d attempts, want 1", len(s.sent))
	}
}

// net/http cannot tell a caller that has left from one that has closed only its sending side.
func TestHalfClosedCallerOutlastsElection(t *testing.T) {
	t.Parallel()
	s := start(t, "upgraded", acquire(0))
	s.disconnected = true
	s.reply(1, "lock.take", noLeader)
	s.tick()
	s.reply(2, "lock.take", granted)
	s.want("")
}

func TestRetryAtLateTurnHasTimeForResponse(t *testing.T) {
	t.Parallel()
	s := start(t, "upgraded", acquire(time.Minute))
	throttled := verb.WithReason(coorddv1.NewError(coorddv1.CodeBusy, ""), verb.ReasonRateLimit)
	throttled.Details.ExpiresIn = durationpb.New(5 * time.Second)
	s.reply(1, "lock.take", throttled)
	s.tick()
	s.reply(2, "lock.take", granted)
	s.want("")
}
