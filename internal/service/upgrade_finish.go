package service

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

func init() {
	bindAdmin(verb.UpgradeFinish, changeTimeout, func(*Config) bool { return true }, runUpgradeFinish)
}

const (
	// confirmTimeout is how long a member may take to confirm its version.
	confirmTimeout = 2 * time.Second
	// upgradePollMax is the longest interval at which a leader checks an unfinished upgrade.
	upgradePollMax = time.Second

	backupHostsWarning = "upgrade every host that runs `coordd snapshot save` of release 0.3.0 or earlier, " +
		"because that command cannot read the backups of a finished cluster"
)

// limitRaiser commits the result of versioncheck.Finish.
type limitRaiser = func(ctx context.Context, confirmed *raft.Configuration, to uint32) error

// HoldVersion is called by the Raft node, which then raises the version limit only through raise.
func (sm *StateMachine) HoldVersion(raise limitRaiser) { sm.raiseLimit = raise }

func (s *Service) upgradeState() (state policy.UpgradeState, reached uint32) {
	// The limit rises first, so this order cannot mistake a finish for a lowered limit.
	applied := s.sm.version.Load()
	return policy.Upgrade(s.node.LowestVersion(), applied)
}

// FormatsSettled reports whether only an operator can change the formats in use.
func (s *Service) FormatsSettled() bool {
	state, _ := s.upgradeState()
	return state != policy.UpgradeUnknown && state != policy.UpgradeRaised
}

// UpgradeStatus returns this node's view of the upgrade, or nil while the version limit is unknown.
func (s *Service) UpgradeStatus() *coorddv1.UpgradeStatus {
	switch state, reached := s.upgradeState(); {
	case state == policy.UpgradeUnknown:
		return nil
	case reached < version.Current:
		return &coorddv1.UpgradeStatus{RollbackRelease: version.Earliest(reached).Name}
	}
	return &coorddv1.UpgradeStatus{Finished: true}
}

func runUpgradeFinish(
	ctx context.Context, r *leadership, _ *coorddv1.UpgradeFinishRequest,
) (proto.Message, *coorddv1.Error) {
	// The state of the upgrade depends on every record of a proposed configuration.
	anyChange := func(_, _ *raft.Configuration) bool { return true }
	return r.s.fromCommitted(ctx, "finish the upgrade", anyChange,
		func(*raft.Configuration) (proto.Message, *coorddv1.Error) { return r.finishReply(ctx) })
}

// finishReply finishes the upgrade and builds the response.
func (r *leadership) finishReply(ctx context.Context) (proto.Message, *coorddv1.Error) {
	s := r.s
	previous := s.UpgradeStatus().GetRollbackRelease()
	// Without job records, 0.3.0 may have read the backups so far. A retry must repeat the warning.
	if previous != "" {
		s.oldBackupHosts.Store(!s.sm.finished050() && !s.sm.jobsEnabled.Load())
	}
	var unconfirmed unconfirmedError
	switch err := r.finishUpgrade(ctx, version.Current); {
	case errors.As(err, &unconfirmed):
		return nil, handler.Errorf(coorddv1.CodeChangeInProgress, "cannot finish the upgrade: %v", err)
	case err != nil:
		return nil, s.adminError("finish the upgrade", err)
	}
	reply := &coorddv1.UpgradeFinishReply{Index: s.Applied(), PreviousRelease: previous}
	if previous != "" {
		s.cfg.Logger.Info("finished the upgrade", "previous_release", reply.PreviousRelease)
	}
	if s.oldBackupHosts.Load() {
		reply.Warning = backupHostsWarning
	}
	return reply, nil
}

// finishUpgrade performs the missing steps of the upgrade to a version; see policy.UpgradeState.
func (r *leadership) finishUpgrade(ctx context.Context, to uint32) error {
	s := r.s
	if s.node.LowestVersion() < to {
		if err := s.raiseLimit(ctx, to); err != nil {
			return err
		}
	}
	if s.sm.version.Load() >= to {
		return nil
	}
	finish := []machine.Command{machine.FinishCommand(to), newSecretCommand()}
	if to >= version.V060 {
		finish = append(finish, newSequenceBaseCommand())
	}
	if err := r.controlWithin(ctx, finish...); err != nil || to < version.V060 {
		return err
	}
	// An operator may edit the users file as soon as the finish returns.
	for range slices.Chunk(s.usersFile().names, policy.MaxDefaultChanges) {
		if err := s.recordDefaults(ctx); err != nil {
			return err
		}
	}
	return nil
}

// raiseLimit raises the version limit if every member confirms that it supports the version.
func (s *Service) raiseLimit(ctx context.Context, to uint32) error {
	if s.sm.raiseLimit == nil {
		return errors.New("the node does not hold a version limit")
	}
	st := s.node.Status()
	conf := peers.EffectiveConfig(&st)
	problems := make([]string, len(conf.Members))
	peers.Parallel(conf.Members, func(i int, m raft.Member) {
		if m.ID != st.ID && versioncheck.MustConfirm(&m) {
			problems[i] = s.confirmVersion(ctx, &m, to)
		}
	})
	problems = slices.DeleteFunc(problems, func(problem string) bool { return problem == "" })
	if len(problems) > 0 {
		slices.Sort(problems)
		return unconfirmedError(problems)
	}
	return s.sm.raiseLimit(ctx, conf, to)
}

// unconfirmedError lists the members that prevent an upgrade from finishing.
type unconfirmedError []string

func (e unconfirmedError) Error() string { return strings.Join(e, "; ") }

// confirmVersion returns "" if a member supports a version, and otherwise the problem and its remedy.
// The member's record cannot show that, because it keeps the previous version.
func (s *Service) confirmVersion(ctx context.Context, m *raft.Member, to uint32) (problem string) {
	silent := fmt.Sprintf("member %s did not report its release, so start or remove that member", m.Name)
	if s.cfg.RequestPeer == nil {
		return silent
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	body, err := s.cfg.RequestPeer(ctx, m.ID, peers.VersionRequest)
	if supported, _ := binary.Uvarint(body); err == nil && supported >= uint64(to) {
		return ""
	}
	// Releases up to 0.4.0 reject that request. The status names the release.
	status := new(coorddv1.NodeStatus)
	if !s.QueryPeer(ctx, m.ID, peers.StatusRequest, status) {
		return silent
	}
	return fmt.Sprintf("member %s runs an earlier release (%s), so upgrade that member", m.Name, status.Version)
}

// watchUpgrade completes an upgrade whose rollback has already ended. It returns when the upgrade is
// finished or the leadership ends.
func (r *leadership) watchUpgrade() {
	s := r.s
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	remind := sync.OnceFunc(func() {
		s.cfg.Logger.Info("the upgrade is not finished; run `coordd upgrade finish` to enable the new formats",
			"rollback_release", s.UpgradeStatus().GetRollbackRelease())
	})
	logged := ""
	for delay := changePollInterval; ; delay = min(2*delay, upgradePollMax) {
		switch state, reached := s.upgradeState(); {
		case state == policy.UpgradeFinished:
			return
		case state == policy.UpgradeHeld:
			remind()
		case state.LeaderCompletes():
			if err := r.finishUpgrade(ctx, reached); err != nil && ctx.Err() == nil && err.Error() != logged {
				logged = err.Error()
				s.cfg.Logger.Warn("failed to finish the upgrade; retrying", "error", err)
			}
		}
		if !peers.Sleep(ctx, delay) {
			return
		}
	}
}
