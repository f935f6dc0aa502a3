package main

import (
	"context"
	"encoding/json"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// replaceTimeout limits the wait for a replaced member to catch up. A member that was started with
// --join retries only ten seconds after a rejection.
const replaceTimeout = 30 * time.Second

// restart identifies a node that has connected with an empty log.
//
// The library rejects such a node if it claims to be a known member, and leaves the decision to an
// operator: the member's disk may only be unmounted, and a replacement retires that disk for good.
// The playground has no data worth protecting, so its leader replaces the member. Do not copy this
// policy into a real service.
type restart struct {
	ID          raft.MemberID    `json:"id"`
	Incarnation raft.Incarnation `json:"incarnation"`
}

// restarts passes restarts from the transport's goroutines to replaceRestarted.
type restarts chan restart

// offer never blocks. A rejected node keeps reconnecting, so a dropped restart is reported again.
func (c restarts) offer(r restart) {
	select {
	case c <- r:
	default:
	}
}

// handleNotify receives a restart that a follower has forwarded.
func (c restarts) handleNotify(_ raft.MemberID, body []byte) {
	var r restart
	if json.Unmarshal(body, &r) == nil {
		c.offer(r)
	}
}

// replaceRestarted replaces restarted members while this member is the leader, and otherwise
// forwards the restarts to the leader.
func (m *member) replaceRestarted(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-m.restarts:
			if s := m.node.Status(); s.Leading {
				m.replace(ctx, r)
			} else if s.Leader != 0 && s.Leader != s.ID {
				body, _ := json.Marshal(r)
				m.node.Notify(s.Leader, body)
			}
		}
	}
}

func (m *member) replace(ctx context.Context, r restart) {
	s := m.node.Status()
	recorded, _ := activeConfiguration(&s).Member(r.ID)
	if recorded.Incarnation.IsZero() || r.Incarnation == recorded.Incarnation || r.Incarnation == recorded.Former {
		return // a new member, or one that has been replaced already
	}
	if m.node.Answers(ctx, r.ID) || ctx.Err() != nil {
		return // a second process must not evict a healthy member
	}
	m.printer.printf("%s restarted without its log; replacing it", nameOf(r.ID))
	ctx, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()
	if err := m.node.ReplaceMember(ctx, r.ID, ""); err != nil {
		m.printer.printf("%v", err)
		return
	}
	m.printer.printf("%s was replaced and has caught up", nameOf(r.ID))
}

// watchedTransport reports the nodes that connect with an empty log.
type watchedTransport struct {
	transport.Transport
	restarts restarts
}

// nodeHandler is what a node passes to Transport.Start.
type nodeHandler interface {
	transport.Handler
	transport.ConnectionHandler
}

// Start implements transport.Transport.
func (t watchedTransport) Start(h transport.Handler) error {
	return t.Transport.Start(watchedHandler{h.(nodeHandler), t.restarts})
}

type watchedHandler struct {
	nodeHandler
	restarts restarts
}

// TurnedAway detects a restarted member of the static list.
func (h watchedHandler) TurnedAway(caller transport.Identity, r *transport.Refusal) {
	if r.Kind == transport.RejectIncarnation { // other kinds include failed authentication
		h.report(caller)
	}
	h.nodeHandler.TurnedAway(caller, r)
}

// Announced detects a member that was restarted with --join.
func (h watchedHandler) Announced(ctx context.Context, from transport.Identity, body []byte) ([]byte, error) {
	h.report(from)
	return h.nodeHandler.Announced(ctx, from, body)
}

func (h watchedHandler) report(caller transport.Identity) {
	if caller.Cluster.IsZero() { // a node learns the cluster ID from its log
		h.restarts.offer(restart{caller.Member, caller.Incarnation})
	}
}
