package datadir

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
)

// The test replaces the default resolver, so it must not run in parallel.
func TestRecoverRejectsUnknownQuorum(t *testing.T) {
	standard := net.DefaultResolver
	defer func() { net.DefaultResolver = standard }()
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("name server is down")
	}}
	// Without an address, a member counts as unreachable.
	c := raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2", Address: "n2.test.:8410"}, {ID: 3, Name: "n3"}}}
	if err := rejectIfMajorityReachable(t.Context(), &c, &c.Members[0], nil); err != nil {
		t.Errorf("with one failed lookup, the check returned %v, want nil", err)
	}
	c.Members[2].Address = "n3.test.:8410"
	err := rejectIfMajorityReachable(t.Context(), &c, &c.Members[0], nil)
	if err == nil || !strings.Contains(err.Error(), "fix DNS") {
		t.Errorf("with two failed lookups, the check returned %v, want a rejection that names DNS", err)
	}
}

// A process that accepts the connection may be a member, such as a paused one behind a proxy.
func TestRecoverRejectsListeningProcesses(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	address := listener.Addr().String()
	c := raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2", Address: address}, {ID: 3, Name: "n3", Address: address}}}
	err = rejectIfMajorityReachable(t.Context(), &c, &c.Members[0], nil)
	if err == nil || !strings.Contains(err.Error(), "n2") || !strings.Contains(err.Error(), "n3") {
		t.Errorf("the check returned %v, want a rejection that names n2 and n3", err)
	}
}

func TestProbeFailureIsAbsenceOnlyIfRefused(t *testing.T) {
	t.Parallel()
	for cause, want := range map[error]state{
		syscall.ECONNREFUSED:   absent,
		os.ErrDeadlineExceeded: unresponsive,
		syscall.EHOSTUNREACH:   unresponsive,
		syscall.ENETUNREACH:    unresponsive, // from a router, because this host has a route to the address
		syscall.EACCES:         inconclusive,
		syscall.EMFILE:         inconclusive,
		syscall.EADDRNOTAVAIL:  inconclusive,
	} {
		err := &net.OpError{Op: "dial", Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}, Err: cause}
		if got := classifyFailure(err).state; got != want {
			t.Errorf("classifyFailure(%v) returned state %d, want %d", err, got, want)
		}
	}
}

func TestRecoverNamesMembersWithUnknownState(t *testing.T) {
	t.Parallel()
	stopped := testenv.Addresses(t, 1)[0]
	c := raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}, {ID: 3, Name: "n3"}, {ID: 4, Name: "n4"}, {ID: 5, Name: "n5", Address: stopped}}}
	var warnings []string
	if err := rejectIfMajorityReachable(t.Context(), &c, &c.Members[0], func(w string) { warnings = append(warnings, w) }); err != nil {
		t.Fatalf("with a silent quorum, the check returned %v, want nil", err)
	}
	if len(warnings) != 3 || !strings.Contains(warnings[0], "the state of n2 is unknown") {
		t.Errorf("the check warned %q, want one warning each for n2, n3 and n4", warnings)
	}
}
