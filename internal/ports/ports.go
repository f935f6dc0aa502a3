package ports

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"
)

const (
	lowest  = 10_000
	highest = 29_999
	// routes is the offset from a node's peer port to its NATS route port.
	routes = 2_000
	// blockSize is the number of ports in a block. A process claims a block by keeping a UDP socket
	// open on its first port until exit.
	blockSize = 50
	// quarantine is the number of released ports that Free holds back. A port's previous users may
	// still dial it while they shut down.
	quarantine = 500
)

var (
	mu       sync.Mutex
	claims   []net.PacketConn
	unused   []int // the ports that Free returns next
	released []int // oldest first
	inRows   []int // unused ports of Row's current block, in order
)

// Free returns n ports that are free for TCP and UDP. For each of them, port + 2000 is also free.
// No other caller gets these ports until the process exits or calls [Release].
func Free(n int) (ports []int, err error) {
	mu.Lock()
	defer mu.Unlock()
	for attempts := 0; len(ports) < n; attempts++ {
		if attempts == 1_000+100*n {
			return nil, errors.New("no free loopback ports between 10000 and 29999")
		}
		if len(unused) == 0 {
			unused = nextPorts()
			continue
		}
		if p := unused[0]; isFree(p) && isFree(p+routes) {
			ports = append(ports, p)
		}
		unused = unused[1:]
	}
	return ports, nil
}

// nextPorts returns the released ports that have left the quarantine, or else a new block.
func nextPorts() (ports []int) {
	if surplus := len(released) - quarantine; surplus > 0 {
		ports = released[:surplus]
		released = released[surplus:]
		return ports
	}
	ports = claim()
	rand.Shuffle(len(ports), func(i, j int) { ports[i], ports[j] = ports[j], ports[i] })
	return ports
}

// Release lets this process reuse addresses from [Addresses]. Otherwise a long test run would claim
// all blocks.
func Release(addrs []string) {
	mu.Lock()
	defer mu.Unlock()
	for _, addr := range addrs {
		released = append(released, int(netip.MustParseAddrPort(addr).Port()))
	}
}

// Row returns the first of n consecutive free ports. A process never gets the same port twice.
func Row(n int) (first int, err error) {
	mu.Lock()
	defer mu.Unlock()
	for range 1_000 {
		if len(inRows) < n {
			inRows = claim()
			continue
		}
		row := inRows[:n]
		inRows = inRows[n:]
		if !slices.ContainsFunc(row, func(p int) bool { return !isFree(p) }) {
			return row[0], nil
		}
	}
	return 0, fmt.Errorf("failed to find %d consecutive free loopback ports between 10000 and 29999", n)
}

// claim tries to claim a random block, and returns its ports or nil. Every second range of 2,000
// ports is reserved for the route ports of the preceding range.
func claim() (ports []int) {
	first := lowest + 2*routes*rand.IntN((highest+1-lowest)/(2*routes)) + blockSize*rand.IntN(routes/blockSize)
	c, err := net.ListenPacket("udp", address(first))
	if err != nil {
		return nil
	}
	claims = append(claims, c)
	for p := first + 1; p < first+blockSize; p++ {
		ports = append(ports, p)
	}
	return ports
}

// Addresses is like Free but returns loopback addresses.
func Addresses(n int) (addrs []string, err error) {
	ports, err := Free(n)
	if err != nil {
		return nil, fmt.Errorf("failed to find free ports: %w", err)
	}
	for _, p := range ports {
		addrs = append(addrs, address(p))
	}
	return addrs, nil
}

func address(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

func isFree(port int) bool {
	return Probe(address(port)) == nil && ProbeUDP(address(port)) == nil
}

// Probe listens on a TCP address and releases it again. If Probe returns nil, the caller can listen
// on the address at once.
func Probe(addr string) error {
	resolved, err := net.ResolveTCPAddr("tcp", addr) // a slow lookup must not delay forks
	if err != nil {
		return &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	defer blockForks()()
	l, err := net.ListenTCP("tcp", resolved)
	if err != nil {
		return err
	}
	return l.Close()
}

// ProbeUDP is like Probe for a UDP address.
func ProbeUDP(addr string) error {
	defer blockForks()()
	c, err := net.ListenPacket("udp", addr)
	if err != nil {
		return err
	}
	return c.Close()
}

// blockForks keeps other goroutines from starting a process. A child holds a copy of every socket
// until it calls exec, so the probe's socket would keep the port occupied after Close.
func blockForks() (unblock func()) {
	if runtime.GOOS != "linux" { // package net acquires the lock itself, and it is not reentrant
		return func() {}
	}
	finishPidfdCheck()
	syscall.ForkLock.RLock()
	return syscall.ForkLock.RUnlock
}

// finishPidfdCheck makes package os test for pidfd support now. That test forks once, without the
// lock, and would otherwise run when the first process starts.
var finishPidfdCheck = sync.OnceFunc(func() {
	if self, err := os.FindProcess(os.Getpid()); err == nil { // always succeeds on Linux
		_ = self.Release() // fails only on Windows
	}
})
