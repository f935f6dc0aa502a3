package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// memberOp is an operation that a member forwards to the leader.
type memberOp string

const (
	opStandby memberOp = "standby"
	opNormal  memberOp = "normal"
	opLeave   memberOp = "leave"
	opResign  memberOp = "resign" // any member may ask the leader to resign
)

// forwardTimeout limits how long the leader spends on a forwarded request.
const forwardTimeout = 10 * time.Second

// opResult is the response to a memberOp or an announcement. An empty code means success.
type opResult struct {
	Code string `json:"code,omitempty"`
	Text string `json:"text,omitempty"`
	// Config is the encoded configuration. A newly admitted node uses it to decide which peers to
	// accept until it has received the log. If the code is "not-leader", Config carries the
	// observed member addresses for discovery.
	Config []byte `json:"config,omitempty"`
	// Cluster is the cluster ID if Config is empty. Released nodes ignore the field.
	Cluster []byte `json:"cluster,omitempty"`
}

// resultCodes maps sentinel errors to wire codes, so that errors.Is works on errors returned by the
// leader.
var resultCodes = []struct {
	code string
	err  error
}{
	{"not-leader", raft.ErrNotLeader}, {"exists", raft.ErrMemberExists}, {"no-member", raft.ErrNoMember},
	{"last-voter", raft.ErrLastVoter}, {"pending", raft.ErrChangePending}, {"busy", raft.ErrBusy},
	{"unknown", raft.ErrLeadershipLost}, {"too-large", raft.ErrTooLarge}, {"stopped", ErrStopped},
	{"directory", errOtherDirectory}, {"no-target", raft.ErrNoTransferTarget},
	{"late", context.DeadlineExceeded}, {"itself", errJoinSelf}, {"removed", errRemoved},
}

func encodeResult(conf raft.Configuration, err error) []byte {
	var v opResult
	if len(conf.Members) > 0 {
		v.Config = conf.Encode()
	} else if !conf.ClusterID.IsZero() {
		v.Cluster = conf.ClusterID[:]
	}
	if err != nil {
		v.Code = "failed"
		v.Text = err.Error()
		for _, c := range resultCodes {
			if errors.Is(err, c.err) {
				v.Code = c.code
				break
			}
		}
	}
	b, err := json.Marshal(v)
	if err != nil {
		panic("node: failed to encode result: " + err.Error())
	}
	return b
}

// remoteError is an error returned by the leader, with the leader's message text.
type remoteError struct {
	text string
	err  error // nil if the code is unknown
}

func (e *remoteError) Error() string { return e.text }

func (e *remoteError) Unwrap() error { return e.err }

// decodeResult decodes an opResult into a configuration and an error.
func decodeResult(b []byte) (conf raft.Configuration, err error) {
	var v opResult
	if err := json.Unmarshal(b, &v); err != nil {
		return conf, fmt.Errorf("%w: %w", errFrame, err)
	}
	copy(conf.ClusterID[:], v.Cluster)
	if len(v.Config) > 0 {
		if conf, err = raft.DecodeConfiguration(v.Config); err != nil {
			return conf, fmt.Errorf("%w: %w", errFrame, err)
		}
	}
	if v.Code == "" {
		return conf, nil
	}
	e := &remoteError{text: v.Text}
	for _, c := range resultCodes {
		if c.code == v.Code {
			e.err = c.err
		}
	}
	return conf, e
}

// forwardToLeader runs an operation on the leader and retries across leader changes. An operation
// with an unknown outcome is retried only if it is idempotent.
func (n *Node) forwardToLeader(ctx context.Context, o memberOp) error {
	unknown := false
	failed := func(err error) error {
		if err != nil && unknown {
			return unknownOutcome(ctx, fmt.Sprintf("an earlier attempt may have been executed: %v", err))
		}
		return err
	}
	for {
		leader, err := n.awaitLeader(ctx)
		if o == opLeave && errors.Is(err, ErrRemoved) {
			return nil
		}
		if err != nil {
			return failed(err)
		}
		attempt, cancel := context.WithTimeout(ctx, forwardTimeout)
		err = n.sendOp(attempt, leader, o)
		timedOut := attempt.Err() != nil || errors.Is(err, context.DeadlineExceeded) // here or at the leader
		late := timedOut && ctx.Err() == nil
		cancel()
		switch {
		case o == opLeave && unknown && errors.Is(err, raft.ErrNoMember):
			return nil // an earlier attempt succeeded
		case o == opLeave && n.view.Load().soft.Removed:
			return nil
		case errors.Is(err, errLeaderGone) && n.view.Load().soft.Removed:
			return err
		case o == opResign && errors.Is(err, errLeaderGone):
			return nil // another member leads
		case errors.Is(err, raft.ErrNotLeader):
		case late && o != opResign, errors.Is(err, raft.ErrLeadershipLost) && o != opResign:
			unknown = true
		case unknown && errors.Is(err, raft.ErrChangePending): // possibly the earlier attempt
		default:
			return failed(err)
		}
		if perr := n.waitHeartbeat(ctx); perr != nil {
			return failed(errors.Join(err, perr))
		}
	}
}

// sendOp sends an operation to the leader, or runs it locally if this member is the leader.
func (n *Node) sendOp(ctx context.Context, leader raft.MemberID, o memberOp) error {
	if leader == n.cfg.ID {
		return n.executeOp(ctx, n.cfg.ID, o)
	}
	b, err := n.requestLeader(ctx, leader, frameMemberOp, []byte(o))
	if err != nil {
		return err
	}
	_, err = decodeResult(b)
	return err
}

// handleOp handles an operation forwarded by another member.
func (n *Node) handleOp(ctx context.Context, from raft.MemberID, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	return encodeResult(raft.Configuration{}, n.executeOp(ctx, from, memberOp(body))), nil
}

func (n *Node) executeOp(ctx context.Context, from raft.MemberID, o memberOp) error {
	switch o {
	case opStandby, opNormal:
		return n.SetMemberStandby(ctx, from, o == opStandby)
	case opLeave:
		return n.RemoveMember(ctx, from)
	case opResign:
		return n.resign(ctx)
	}
	return fmt.Errorf("%w: unknown operation %q", errFrame, o)
}

// EnableStandby asks the leader to make this member a standby, which never campaigns. If this
// member is the leader, it transfers leadership. EnableStandby returns once this member learns that
// the change is committed. It returns the same errors as SetMemberStandby, or [ErrRemoved].
func (n *Node) EnableStandby(ctx context.Context) error {
	return wrapf(n.standby(ctx, true), "enabling standby")
}

// RevertToNormal ends standby mode, whether it was set by EnableStandby, an operator or
// Config.Standby. It returns [ErrRemoved] if this member has been removed.
func (n *Node) RevertToNormal(ctx context.Context) error {
	return wrapf(n.standby(ctx, false), "disabling standby")
}

func (n *Node) standby(ctx context.Context, on bool) error {
	if n.view.Load().soft.Removed {
		return ErrRemoved
	}
	o := opNormal
	if on {
		o = opStandby
	} else if err := n.await(ctx, n.loop.standbyRecorded); err != nil {
		return err
	}
	if err := n.forwardToLeader(ctx, o); err != nil {
		return err
	}
	if !on {
		n.in.call(func(now time.Duration) { n.loop.setStandby(false, now) })
	}
	return n.await(ctx, func() bool {
		m, ok := n.loop.active.Member(n.cfg.ID) // an uncommitted change can still be reverted
		return !ok || m.Standby == on
	})
}

// Leave asks the leader to remove this member from the cluster, and returns once the removal is
// committed. The node keeps running until it is stopped, and can rejoin only with an empty data
// directory. Leave returns the same errors as RemoveMember, or [ErrRemoved].
func (n *Node) Leave(ctx context.Context) error {
	if n.view.Load().soft.Removed {
		return fmt.Errorf("cannot leave the cluster: %w", ErrRemoved)
	}
	return wrapf(n.forwardToLeader(ctx, opLeave), "leaving the cluster")
}

// Resign asks the current leader, which may be this member, to give up leadership. The leader
// transfers leadership to the most up-to-date eligible member, or steps down if the transfer fails.
// Resign returns once that member is no longer the leader.
func (n *Node) Resign(ctx context.Context) error {
	return wrapf(n.forwardToLeader(ctx, opResign), "resigning leadership")
}

func (n *Node) resign(ctx context.Context) error {
	term := n.view.Load().soft.Term
	err := n.TransferLeadership(ctx, 0)
	switch {
	case err == nil, errors.Is(err, raft.ErrNotLeader), errors.Is(err, ErrStopped), ctx.Err() != nil:
		return err
	}
	n.in.call(func(now time.Duration) {
		if s := n.loop.core.Status(); s.Role == raft.Leader && s.Term == term {
			n.loop.core.StepDown(now)
		}
	})
	return n.await(ctx, func() bool { return n.loop.soft.Role != raft.Leader || n.loop.soft.Term != term })
}

// heartbeatPeriod returns the interval between heartbeat rounds.
func (n *Node) heartbeatPeriod() time.Duration {
	return max(time.Duration(float64(n.cfg.ElectionTimeoutMin)*n.cfg.HeartbeatThreshold), 1)
}
