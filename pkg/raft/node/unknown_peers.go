package node

import (
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// maxUnknownPeers limits the number of tracked nodes that are not in the configuration.
const maxUnknownPeers = 64

// unknownPeers tracks nodes in this cluster that have a newer configuration but are missing from
// the local configuration, or are listed there with a different data directory. They are accepted
// as peers until the local configuration catches up. This is needed if a member was offline while
// all others were replaced: the member does not know the new members, but they may need its vote.
type unknownPeers struct{ known []transport.Identity }

// hasStableLeader reports whether this member can receive newer configurations without accepting
// unknown peers. That is the case if it is the leader and holds a lease, or if it follows a leader
// that its configuration lists with the correct data directory.
//
// Unknown peers are dropped in that case, because any removed member could otherwise become a peer
// again by claiming a newer configuration. The data directory must match. Otherwise a member whose
// log predates the replacement of the current leader would repeatedly drop that leader, and would
// take a minute to fetch 2,000 entries.
func (l *loop) hasStableLeader(now time.Duration) bool {
	if l.soft.Role == raft.Leader {
		_, ok := l.core.Lease(now)
		return ok
	}
	m, listed := l.config.Member(l.soft.Leader)
	return listed && !l.unknownPeers.replace(&m)
}

// replace reports whether an unknown peer has the ID of m but a different data directory.
func (s *unknownPeers) replace(m *raft.Member) bool {
	return slices.ContainsFunc(s.known, func(id transport.Identity) bool {
		return id.Member == m.ID && id.Incarnation != m.Incarnation
	})
}

// addUnknownPeer accepts a node with a newer configuration as a peer, unless the leader is stable.
func (l *loop) addUnknownPeer(id transport.Identity, now time.Duration) {
	if id.ConfigIndex <= l.soft.ConfigIndex || l.hasStableLeader(now) || !l.unknownPeers.add(id) {
		return
	}
	l.n.cfg.Logger.Info("unknown peer has a newer configuration",
		"peer", id.Name, "id", id.Member.String(), "index", id.ConfigIndex)
	l.setPeers()
}

// add records a peer and reports whether the peer list has changed.
func (s *unknownPeers) add(id transport.Identity) bool {
	for i := range s.known {
		k := &s.known[i]
		if k.Member != id.Member {
			continue
		}
		if k.ConfigIndex > id.ConfigIndex || (k.Incarnation == id.Incarnation && k.Address == id.Address) {
			k.ConfigIndex = max(k.ConfigIndex, id.ConfigIndex)
			return false
		}
		*k = id
		return true
	}
	if len(s.known) >= maxUnknownPeers {
		return false
	}
	s.known = append(s.known, id)
	return true
}

// forget drops the peers whose configuration is not newer than index.
func (s *unknownPeers) forget(index uint64) {
	s.known = slices.DeleteFunc(s.known, func(id transport.Identity) bool { return id.ConfigIndex <= index })
}

// mergeInto adds the unknown peers to peers, replacing entries with the same ID.
func (s *unknownPeers) mergeInto(peers []transport.Peer) []transport.Peer {
	for i := range s.known {
		k := &s.known[i]
		p := transport.Peer{ID: k.Member, Name: k.Name, Address: k.Address, Incarnation: k.Incarnation}
		if at := slices.IndexFunc(peers, func(o transport.Peer) bool { return o.ID == p.ID }); at >= 0 {
			peers[at] = p
		} else {
			peers = append(peers, p)
		}
	}
	return peers
}

// configIndex returns the index of the current configuration. Any goroutine may call it.
func (n *Node) configIndex() uint64 {
	if v := n.view.Load(); v != nil {
		return v.soft.ConfigIndex
	}
	return 0
}
