package cli

import (
	"errors"
	"strings"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client"
)

func TestUnknownOutcomeIsNotReportedAsRejection(t *testing.T) {
	t.Parallel()
	busy := &client.Error{Code: coorddv1.CodeBusy, Number: 429, Retryable: true}
	for _, test := range []struct {
		err     error
		exit    int
		code    string
		unknown bool
	}{
		{new(clientFlags).clientFailure(t.Context(), nil, busy), exitError, coorddv1.CodeBusy, false},
		{new(clientFlags).clientFailure(t.Context(), nil, errors.Join(busy, client.ErrOutcomeUnknown)), exitError, coorddv1.CodeOutcomeUnknown, true},
		{new(clientFlags).clientFailure(t.Context(), nil, errors.Join(client.ErrClosed, client.ErrOutcomeUnknown)), exitError, coorddv1.CodeOutcomeUnknown, true},
		{unknownOutcome(&failure{exit: exitUnreachable, code: coorddv1.CodeNotLeader, err: client.ErrNoLeader}), exitUnreachable, coorddv1.CodeTimeout, true},
	} {
		body := bodyOf(test.err)
		if exitCode(test.err) != test.exit || body.Code != test.code || strings.Contains(body.Message, "may have been executed") != test.unknown {
			t.Errorf("got exit code %d and %+v, want %d and %s", exitCode(test.err), body, test.exit, test.code)
		}
	}
}

func TestThrottledAcquireKeepsTheExitCodeOfATimeout(t *testing.T) {
	t.Parallel()
	busy := &client.Error{Code: coorddv1.CodeBusy, Number: 429, Retryable: true}
	err := new(clientFlags).clientFailure(t.Context(), nil, errors.Join(client.ErrTimeout, busy))
	if exitCode(err) != exitUnreachable || !strings.Contains(err.Error(), coorddv1.CodeBusy) {
		t.Errorf("clientFailure returned %q with exit code %d, want BUSY and %d", err, exitCode(err), exitUnreachable)
	}
}
