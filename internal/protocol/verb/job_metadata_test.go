package verb

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
)

// The state machine may not import the protocol, and defines these keys again.
func TestJobMetadataKeysMatchStateMachine(t *testing.T) {
	t.Parallel()
	for got, want := range map[string]string{
		machine.JobKeyMetadata:    coorddv1.OnceMetadata,
		machine.JobCronMetadata:   coorddv1.OnceCronMetadata,
		machine.JobZoneMetadata:   coorddv1.OnceZoneMetadata,
		machine.JobByTimeMetadata: coorddv1.OnceByTimeMetadata,
	} {
		if got != want {
			t.Errorf("the state machine reads the metadata key %q, want %q", got, want)
		}
	}
}
