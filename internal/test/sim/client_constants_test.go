package sim

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	replicated "github.com/coordd/coordd/internal/machine"
	core "github.com/coordd/coordd/internal/protocol/session"
)

// The constants that the client and the state machine define separately must match.
func TestClientConstantsMatchMachine(t *testing.T) {
	t.Parallel()
	if core.WindowSize != replicated.Window || coorddv1.ReasonForced != replicated.ReasonForced {
		t.Errorf("client has window %d and forced reason %q; machine has %d and %q", core.WindowSize, coorddv1.ReasonForced, replicated.Window, replicated.ReasonForced)
	}
}
