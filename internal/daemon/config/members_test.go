package config

import (
	"errors"
	"net"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
)

func TestIdentitiesAreStableAndDistinct(t *testing.T) {
	t.Parallel()
	// Data directories store these values, so they must never change.
	if id := MemberID("coordd", "n1"); id != 0x88355bf83e15788c {
		t.Errorf("member ID %s", id)
	}
	if MemberID("a", "bn1") == MemberID("ab", "n1") || MemberID("coordd", "n1") == MemberID("coordd", "n2") {
		t.Error("two members have one ID")
	}
	a, b := valid(func(c *Config) { c.Peers = threePeers(t) }), valid(func(c *Config) { c.Name = "n2"; c.Peers = threePeers(t) })
	if err := errors.Join(a.Complete(), b.Complete()); err != nil {
		t.Fatal(err)
	}
	if ClusterHash(a) != ClusterHash(b) {
		t.Error("two members of one cluster have different hashes")
	}
	b.Peers[0].Address = net.JoinHostPort("127.0.0.1", "7009")
	if ClusterHash(a) == ClusterHash(b) {
		t.Error("different members have the same hash")
	}
	ms := StaticMembers(a, "x")
	for i := range ms[1:] {
		if ms[i].ID >= ms[i+1].ID {
			t.Errorf("members out of order: %v", ms)
		}
	}
	if ms := StaticMembers(valid(nil), "127.0.0.1:1"); len(ms) != 1 || ms[0].Address != "127.0.0.1:1" || ms[0].ID == raft.MemberID(0) {
		t.Errorf("alone: %v", ms)
	}
}
