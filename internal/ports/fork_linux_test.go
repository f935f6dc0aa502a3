package ports

import (
	"context"
	"net"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
)

func TestProbedPortIsFreeWhileProcessesStart(t *testing.T) {
	addrs, err := Addresses(1)
	if err != nil {
		t.Fatal(err)
	}
	port, err := net.ResolveTCPAddr("tcp", addrs[0])
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	var started atomic.Int64
	group.Go(func() {
		defer cancel()
		for ctx.Err() == nil && started.Add(1) <= 40 {
			if err := exec.Command("true").Run(); err != nil {
				t.Errorf("failed to run true: %v", err)
			}
		}
	})
	for ctx.Err() == nil {
		if !isFree(port.Port) {
			t.Fatalf("isFree(%d) returned false during the start of process %d, want true", port.Port, started.Load())
		}
	}
}
