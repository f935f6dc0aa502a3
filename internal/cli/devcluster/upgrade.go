package devcluster

import (
	"context"
	"errors"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// finishLimit bounds the attempts to finish an upgrade.
const finishLimit = 10 * time.Second

// finishUpgrade finishes the upgrade of a data directory that an earlier release created. A failure
// is only a warning, because the cluster works with its old formats.
func (s *supervisor) finishUpgrade(ctx context.Context) {
	switch previous, err := requestFinish(ctx, s.plan); {
	case ctx.Err() != nil:
	case err != nil:
		s.logf("warning: %v; run `coordd upgrade finish` to enable the new formats", err)
	case previous != "":
		s.logf("finished the upgrade; release %s can no longer open %s", previous, s.plan.Dir)
	}
}

// requestFinish returns the cluster's previous release, or "" if the upgrade was already finished.
func requestFinish(ctx context.Context, plan *Plan) (previous string, err error) {
	first := plan.Nodes[0]
	cl, err := client.Connect(ctx, first.NATSURL(), client.WithTimeout(finishLimit))
	if err != nil {
		return "", err
	}
	defer func() { go cl.Close() }() // a hung node must not block the caller
	st, err := cl.Operator().Node(ctx, first.Name)
	if err != nil || st.GetUpgrade().GetFinished() {
		return "", err
	}
	deadline := time.Now().Add(finishLimit)
	for {
		reply := new(coorddv1.UpgradeFinishReply)
		err := cl.Operator().Do(ctx, verb.UpgradeFinish.Name, "", new(coorddv1.UpgradeFinishRequest), reply)
		// The leader may still be recording the members that have just started.
		e, rejected := errors.AsType[*client.Error](err)
		if !rejected || e.Code != coorddv1.CodeChangeInProgress || time.Now().After(deadline) {
			return reply.GetPreviousRelease(), err
		}
		select {
		case <-ctx.Done():
			return "", context.Cause(ctx)
		case <-time.After(10 * pollInterval):
		}
	}
}
