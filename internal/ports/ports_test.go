package ports

import (
	"net"
	"sync"
	"testing"
)

func TestPortsAreDistinct(t *testing.T) {
	t.Parallel()
	var group sync.WaitGroup
	var lock sync.Mutex
	seen := map[int]bool{}
	for range 10 {
		group.Go(func() {
			ports, err := Free(14)
			first, inRow := Row(6)
			if err != nil || inRow != nil {
				t.Error(err, inRow)
			}
			for i := range 6 {
				ports = append(ports, first+i)
			}
			lock.Lock()
			defer lock.Unlock()
			for _, p := range ports {
				if p < lowest || p > highest || seen[p] || seen[p+routes] {
					t.Errorf("port %d is a duplicate or out of range", p)
				}
				seen[p], seen[p+routes] = true, true
			}
		})
	}
	group.Wait()
	if len(seen) != 400 {
		t.Errorf("%d ports, want 400", len(seen))
	}
}

func TestPortInUseIsNotFree(t *testing.T) {
	t.Parallel()
	addrs, err := Addresses(1)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", addrs[0])
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if port := l.Addr().(*net.TCPAddr).Port; isFree(port) {
		t.Errorf("port %d is reported as free", port)
	}
}

// The UDP transport binds the peer port for both protocols.
func TestPortInUseForUDPIsNotFree(t *testing.T) {
	t.Parallel()
	addrs, err := Addresses(1)
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.ListenPacket("udp", addrs[0])
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if port := c.LocalAddr().(*net.UDPAddr).Port; isFree(port) {
		t.Errorf("isFree(%d) returned true for a port with a UDP socket, want false", port)
	}
}

// The test is not parallel, because other tests would take ports out of the cycle.
func TestReleasedPortsAreReusedAfterTheQuarantine(t *testing.T) {
	lastUse := map[string]int{}
	for i := range 2 * quarantine {
		addrs, err := Addresses(1)
		if err != nil {
			t.Fatalf("Addresses failed after %d released ports: %v", i, err)
		}
		if last, used := lastUse[addrs[0]]; used && i-last <= quarantine {
			t.Fatalf("Addresses returned %s again after %d calls, want more than %d", addrs[0], i-last, quarantine)
		}
		lastUse[addrs[0]] = i
		Release(addrs)
	}
	if limit := quarantine + 2*blockSize; len(lastUse) > limit {
		t.Errorf("Addresses returned %d distinct ports, want at most %d", len(lastUse), limit)
	}
}
