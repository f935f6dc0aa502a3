package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// longestVersionCheck exceeds the time for which the leader waits for a silent member. An earlier
// retry would turn the leader's rejection into an unknown outcome.
const longestVersionCheck = 3 * time.Second

// finishUpgrade sends upgrade.finish. The NATS server of an old node denies that verb even to an admin.
func (o *Operator) finishUpgrade(ctx context.Context, req, reply proto.Message) error {
	err := o.sendFinish(ctx, req, reply)
	if r, ok := reply.(*coorddv1.UpgradeFinishReply); ok && err == nil {
		return o.confirmFinished(ctx, r)
	}
	if !permissionDenied(err) {
		return err
	}
	if _, listErr := o.Members(ctx); listErr != nil { // the user is no admin, or that is unknown
		return err
	}
	return localError(coorddv1.CodeDenied, "cannot finish the upgrade: the NATS server denies upgrade.finish, as a "+
		"node of release 0.4.0 or earlier does; upgrade all members first, or grant that permission in external NATS")
}

// confirmFinished checks a successful response. A leader of an earlier release reports the upgrade to
// its own release, although other members may already run a later one.
func (o *Operator) confirmFinished(ctx context.Context, reply *coorddv1.UpgradeFinishReply) error {
	if o.c.conn.versionLimit.Load() >= version.Current {
		return nil
	}
	if reply.GetPreviousRelease() != "" { // an error would hide the effect
		const partial = "the leader finished only the upgrade to its own release, which precedes that of this " +
			"program: finish again once all members are upgraded"
		reply.Warning = strings.TrimPrefix(reply.Warning+"; "+partial, "; ")
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, o.c.clock, o.cfg.timeout, errCallTimeout)
	defer cancel()
	nodes, err := o.c.conn.gather(ctx)
	if permissionDenied(err) || errors.Is(err, nats.ErrNoResponders) { // the finish requires no access to the status
		return nil
	}
	if err != nil {
		return fmt.Errorf("failed to confirm that the upgrade is finished: %w", err)
	}
	best := mostCurrent(nodes)
	finished := version.Earliest(best.GetClusterVersion()).Name
	runsLater := func(n *coorddv1.NodeStatus) bool { return n.GetUpgrade().GetRollbackRelease() == finished }
	mayBeMixed := !allResponded(nodes) || slices.ContainsFunc(nodes, runsLater)
	if best.GetClusterVersion() < version.Current && mayBeMixed {
		return oldLeaderError(best.GetMembers(), finished)
	}
	return nil
}

// sendFinish detects an old leader. NATS reports "no responders" both for an old leader and for no
// leader, but an old leader serves member.list.
func (o *Operator) sendFinish(ctx context.Context, req, reply proto.Message) error {
	route := o.route(verb.UpgradeFinish, "")
	q := requestOptions{
		effect:       unsequenced,
		finalCode:    coorddv1.CodeChangeInProgress, // only an operator can upgrade or start the member
		firstTimeout: longestVersionCheck,
	}
	if o.c.hasVerb(verb.UpgradeFinish) {
		return o.sendAdmin(ctx, route, q, req, reply)
	}
	var members *coorddv1.MemberListReply
	for range 2 { // the second round rules out a leader that had only just been elected
		err := o.sendIfServed(ctx, route, q, req, reply)
		if !errors.Is(err, errNoResponders) {
			return err
		}
		members, err = o.Members(ctx)
		if permissionDenied(err) {
			return o.sendAdmin(ctx, route, q, req, reply)
		}
		if err != nil {
			return err
		}
	}
	if err := o.sendIfServed(ctx, route, q, req, reply); !errors.Is(err, errNoResponders) {
		return err
	}
	return oldLeaderError(members.GetMembers(), "0.4.0 or earlier")
}

// sendIfServed is like sendAdmin, but returns errNoResponders instead of waiting for a leader.
func (o *Operator) sendIfServed(
	ctx context.Context, route *adminRoute, q requestOptions, req, reply proto.Message,
) error {
	q.hasFallback = true
	var verifiedErr error
	if route.verified != "" {
		q.subject = route.verified
		verifiedErr = o.roundTrip(ctx, q, req, reply)
		if !subjectUnusable(verifiedErr) {
			return verifiedErr
		}
	}
	q.subject = route.anonymous
	err := o.roundTrip(ctx, q, req, reply)
	if subjectUnusable(err) && errors.Is(verifiedErr, errNoResponders) {
		return verifiedErr // an audited user may send only on the verified subject
	}
	return err
}

// oldLeaderError has the code with which a new leader reports an old member, so that callers need
// not care which member leads.
func oldLeaderError(members []*coorddv1.Member, release string) error {
	leader := "the leader"
	for _, m := range members {
		if m.GetLeader() {
			leader += " " + m.GetName()
		}
	}
	message := fmt.Sprintf("cannot finish the upgrade: %s runs release %s, so upgrade all members first", leader, release)
	e := coorddv1.NewError(coorddv1.CodeChangeInProgress, message)
	return errorOf(verb.WithReason(e, verb.ReasonLeaderTooOld), "")
}
