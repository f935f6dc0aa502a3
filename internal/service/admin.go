package service

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

const (
	// changeTimeout limits how long a membership change waits to commit.
	changeTimeout = 10 * time.Second
	// changePollInterval is how often a membership change is polled for completion.
	changePollInterval = 5 * time.Millisecond
)

// adminHandler runs a verb of scope verb.Admin. These requests are rare and may be slow, so each
// runs in a separate goroutine.
type adminHandler struct {
	timeout time.Duration      // timeout for the whole call
	enabled func(*Config) bool // whether the node is configured for the verb
	// run returns a response or an error. If this node may have lost leadership, run returns
	// neither.
	run func(ctx context.Context, r *leadership, m proto.Message) (proto.Message, *coorddv1.Error)
}

// adminHandlers is written only during package initialization.
var adminHandlers = map[*verb.Spec]*adminHandler{}

// bindAdmin registers the handler of an admin verb.
func bindAdmin[Req proto.Message](v *verb.Spec, timeout time.Duration, enabled func(*Config) bool,
	run func(context.Context, *leadership, Req) (proto.Message, *coorddv1.Error)) {
	_ = v.Request.(Req) // panics if the handler does not match the table
	adminHandlers[v] = &adminHandler{timeout: timeout, enabled: enabled,
		run: func(ctx context.Context, r *leadership, m proto.Message) (proto.Message, *coorddv1.Error) {
			return run(ctx, r, m.(Req))
		}}
}

// runAdmin executes an admin call and responds to it.
func (r *leadership) runAdmin(c *call) {
	s, admin := r.s, adminHandlers[c.Verb]
	ctx, cancel := context.WithTimeout(s.ctx, admin.timeout)
	defer cancel()
	s.runAudited(c, func() { c.Response, c.failed = admin.run(ctx, r, c.Message) })
	if c.Response == nil && c.failed == nil {
		s.responder.drop(c)
		return
	}
	s.responder.respond(c)
}

// adminError converts a node error to an API error. It returns nil if the request should be left to
// the next leader.
func (s *Service) adminError(operation string, err error) *coorddv1.Error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, node.ErrStopped),
		errors.Is(err, context.Canceled):
		return nil
	case errors.Is(err, raft.ErrMemberExists):
		return handler.Errorf(coorddv1.CodeMemberExists, "%s: member already exists", operation)
	case errors.Is(err, raft.ErrNoMember):
		return handler.Errorf(coorddv1.CodeNotFound, "%s: member not found", operation)
	case errors.Is(err, raft.ErrLastVoter):
		return handler.Errorf(coorddv1.CodeLastVoter,
			"%s: no other voter would be eligible to lead; add another voter first", operation)
	case errors.Is(err, raft.ErrChangePending):
		return handler.Errorf(coorddv1.CodeChangeInProgress,
			"%s: another membership change is in progress; retry when it has finished", operation)
	case errors.Is(err, node.ErrNotCaughtUp):
		return handler.Errorf(coorddv1.CodeBusy, "%s: member did not catch up with the leader and remains "+
			"a learner; promote it once `coordd status` shows that it has caught up", operation)
	case errors.Is(err, raft.ErrBusy), errors.Is(err, raft.ErrTransferring):
		return handler.Errorf(coorddv1.CodeBusy, "%s: leader %s is overloaded", operation, s.cfg.Name)
	case errors.Is(err, context.DeadlineExceeded):
		return handler.Errorf(coorddv1.CodeTimeout, "%s: timed out; the change may still be committed", operation)
	}
	return handler.Errorf(coorddv1.CodeInternal, "%s: %s", operation, document.SingleLine(err.Error()))
}
