package node

import (
	"context"
	"errors"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// probeTimeout limits how long a member may take to respond to a liveness probe.
const probeTimeout = time.Second

// Answers asks a member whether it is there, with the data directory that the configuration records, and reports whether it
// says so within a second. What was heard before does not count: a member that was stopped a moment ago is not there.
func (n *Node) Answers(ctx context.Context, id raft.MemberID) bool {
	if id == n.cfg.ID {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := n.request(ctx, id, frameProbe, nil)
	var remote *transport.RemoteError // of a version that does not know the question
	return err == nil || errors.As(err, &remote)
}

// duplicateMemberError rejects a node that announces an existing member with a different data
// directory. The advice depends on whether the recorded member responds to a probe.
func (n *Node) duplicateMemberError(ctx context.Context, a *announcement) error {
	m, _ := n.view.Load().config.Member(a.ID)
	peer := transport.Peer{ID: m.ID, Name: m.Name, Incarnation: m.Incarnation, Former: m.Former}
	if n.Answers(ctx, m.ID) {
		peer.Answers = m.Address
	}
	r := transport.SameDirectory(transport.Identity{Member: a.ID, Name: a.Name, Incarnation: a.Incarnation, Address: a.Address}, peer)
	if r == nil {
		return raft.ErrChangePending // the record has changed meanwhile
	}
	return &remoteError{text: r.Text, err: errOtherDirectory}
}
