package daemon

import (
	"os/exec"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// The application of an embedded node may start processes at any time.
func TestCheckListenLeavesAddressFreeWhileProcessesStart(t *testing.T) {
	addr := testenv.Addresses(t, 1)[0]
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 40 {
			if err := exec.Command("true").Run(); err != nil {
				t.Errorf("failed to run true: %v", err)
			}
		}
	}()
	defer func() { <-done }()
	for {
		select {
		case <-done:
			return
		default:
		}
		if err := checkListen("nats-listen", addr); err != nil {
			t.Fatalf("checkListen returned %v, want nil", err)
		}
	}
}
