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

// Answers probes a member and reports whether it responds within one second with the incarnation
// recorded in the configuration. Earlier responses are ignored, so a member that has just stopped
// is reported as down.
func (n *Node) Answers(ctx context.Context, id raft.MemberID) bool {
	if id == n.cfg.ID {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := n.request(ctx, id, frameProbe, nil)
	var remote *transport.RemoteError // returned by versions that do not support probes
	return err == nil || errors.As(err, &remote)
}

// duplicateMemberError rejects a node that claims to be an existing member but has a different data
// directory. The suggested remedy depends on whether the recorded member responds to a probe.
func (n *Node) duplicateMemberError(ctx context.Context, a *announcement) error {
	m, _ := n.view.Load().config.Member(a.ID)
	peer := transport.Peer{ID: m.ID, Name: m.Name, Incarnation: m.Incarnation, Former: m.Former}
	if n.Answers(ctx, m.ID) {
		peer.Answers = m.Address
	}
	r := transport.SameDirectory(transport.Identity{
		Member:      a.ID,
		Name:        a.Name,
		Incarnation: a.Incarnation,
		Address:     a.Address,
	}, peer)
	if r == nil {
		return raft.ErrChangePending // the record changed during the probe
	}
	return &remoteError{text: r.Text, err: errOtherDirectory}
}
