package config

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/coordd/coordd/pkg/raft"
)

// MemberNames returns the names of members in the given order.
func MemberNames(members []raft.Member) (names []string) {
	for _, m := range members {
		names = append(names, m.Name)
	}
	return names
}

// MemberID returns the numeric ID of a member: a hash of cluster and member name, so that every
// node derives the same IDs from the same --peers. It is never 0.
func MemberID(cluster, member string) raft.MemberID {
	h := sha256.New()
	writePart(h, "coordd member")
	writePart(h, cluster)
	writePart(h, member)
	if id := raft.MemberID(binary.BigEndian.Uint64(h.Sum(nil))); id != 0 {
		return id
	}
	return 1 // probability 2^-64
}

// ClusterHash identifies a bootstrapping cluster until its first leader generates a random cluster
// ID. The hash covers the cluster name and the members in --peers. For a single node it omits the
// address, which may change. For a joining node, which has no member list, ClusterHash returns
// zero, which disables the comparison.
func ClusterHash(c *Config) (h [16]byte) {
	if c.onlyJoins() {
		return h
	}
	sum := sha256.New()
	writePart(sum, "coordd cluster")
	writePart(sum, c.Cluster)
	peers := slices.Clone(c.Peers)
	if len(peers) == 0 {
		peers = []Peer{{Name: c.Name}}
	}
	slices.SortFunc(peers, func(a, b Peer) int { return strings.Compare(a.Name, b.Name) })
	for _, p := range peers {
		writePart(sum, p.Name)
		writePart(sum, p.Address)
	}
	copy(h[:], sum.Sum(nil))
	return h
}

// writePart writes a length-prefixed string, so that different lists have different encodings.
func writePart(w interface{ Write([]byte) (int, error) }, s string) {
	_, _ = w.Write(binary.BigEndian.AppendUint32(nil, uint32(len(s)))) // hash writes never fail
	_, _ = w.Write([]byte(s))
}

// StaticMembers returns the bootstrap members ordered by ID, or nil for a node that joins. self is
// the address of a node without --peers.
func StaticMembers(c *Config, self string) []raft.Member {
	if c.onlyJoins() {
		return nil
	}
	if len(c.Peers) == 0 {
		return []raft.Member{{ID: MemberID(c.Cluster, c.Name), Name: c.Name, Address: self, Standby: c.Standby}}
	}
	var ms []raft.Member
	for _, p := range c.Peers {
		ms = append(ms, raft.Member{
			ID:      MemberID(c.Cluster, p.Name),
			Name:    p.Name,
			Address: p.Address,
			Standby: p.Name == c.Name && c.Standby,
		})
	}
	slices.SortFunc(ms, func(a, b raft.Member) int {
		if a.ID < b.ID {
			return -1
		}
		return 1
	})
	return ms
}
