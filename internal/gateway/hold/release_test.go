package hold

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

var unknownField = coorddv1.NewError(coorddv1.CodeBadRequest, "unknown field number 6")

func startForgetting(t *testing.T) *script {
	return start(t, "upgraded", Spec{Op: Release, Token: Token{Session: 3}, ForgetNonce: []byte("n")})
}

func TestReleaseOmitsTheNonceForAnOldLeader(t *testing.T) {
	t.Parallel()
	s := startForgetting(t)
	s.reply(1, "session.close", unknownField)
	s.reply(2, "session.close", &coorddv1.SessionCloseReply{Released: 1})
	s.want("")
	for i, want := range []string{"n", ""} {
		if got := s.sent[i].request.(*coorddv1.SessionCloseRequest).GetForgetNonce(); string(got) != want {
			t.Errorf("attempt %d has the nonce %q, want %q", i+1, got, want)
		}
	}
}

// A newer leader may have executed the first attempt, so NOT_LEADER would be a false promise.
func TestReleaseRejectedByAnOldLeaderMayHaveBeenExecuted(t *testing.T) {
	t.Parallel()
	s := startForgetting(t)
	s.tick()
	s.reply(2, "session.close", unknownField)
	s.noQuorum = true
	s.reply(3, "session.close", noLeader)
	s.want(coorddv1.CodeTimeout)
}

// Success would imply that the lock was not lost.
func TestReleaseOfEndedSessionNeedsTheTimeline(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		why  *coorddv1.Error
		want string
	}{
		{noLeader, coorddv1.CodeNotLeader},
		{coorddv1.NewError(coorddv1.CodeDenied, ""), ""},
	} {
		s := start(t, "upgraded", Spec{Op: Release, Token: Token{Session: 3}})
		s.reply(1, "session.close", coorddv1.NewError(coorddv1.CodeSessionExpired, ""))
		s.noQuorum = true
		s.reply(2, "lock.why", c.why)
		s.want(c.want)
	}
}
