package verb

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestIsUnknownField(t *testing.T) {
	badRequest := func(message string) *coorddv1.Error { return coorddv1.NewError(coorddv1.CodeBadRequest, message) }
	// The message of releases 0.1.0 and 0.2.0.
	const released = "unknown field number 8 in coordd.v1.LockOnceRequest " +
		"(or the body is not protobuf; JSON begins with {)"
	for _, tc := range []struct {
		err  *coorddv1.Error
		want bool
	}{
		{WithReason(badRequest("reworded"), ReasonUnknownField), true},
		{badRequest(released), true},
		{badRequest(`unknown field "cron"`), true},
		{WithReason(badRequest(released), ReasonLeaderTooOld), false},
		{badRequest(`invalid cron expression "unknown field number"`), false},
		{coorddv1.NewError(coorddv1.CodeInternal, released), false},
		{nil, false},
	} {
		if got := IsUnknownField(tc.err.GetCode(), tc.err.GetMessage(), tc.err.GetDetails()); got != tc.want {
			t.Errorf("IsUnknownField(%v) = %t, want %t", tc.err, got, tc.want)
		}
	}
}
