package datadir

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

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
	if err := rejectIfMajorityReachable(t.Context(), &c, &c.Members[0]); err != nil {
		t.Errorf("with one failed lookup, the check returned %v, want nil", err)
	}
	c.Members[2].Address = "n3.test.:8410"
	err := rejectIfMajorityReachable(t.Context(), &c, &c.Members[0])
	if err == nil || !strings.Contains(err.Error(), "fix DNS") {
		t.Errorf("with two failed lookups, the check returned %v, want a rejection that names DNS", err)
	}
}
