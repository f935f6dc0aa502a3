package service

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

// The interval at which a node repeats a change that lacks a leader or a quorum.
const minDefaultsRetry, maxDefaultsRetry = 20 * time.Millisecond, time.Second

// syncDefaults runs on every node. It catches up with the leader after each reload, and requests
// a record for as long as the users file and the state differ.
func (s *Service) syncDefaults() {
	delay := minDefaultsRetry
	for {
		var retry <-chan time.Time
		if done, err := s.syncDefaultsOnce(); !done {
			if err != nil && delay < maxDefaultsRetry { // usual without a leader
				s.cfg.Logger.Debug("failed to record default namespaces; retrying", "error", err)
			}
			retry = time.After(delay)
			if s.HasLeader() {
				delay = min(2*delay, maxDefaultsRetry)
			}
		}
		select {
		case <-s.ctx.Done():
			return
		case <-s.sm.defaultsChanged:
			delay = minDefaultsRetry
		case <-retry:
		}
	}
}

func (s *Service) syncDefaultsOnce() (done bool, err error) {
	f := s.usersFile()
	if len(f.users) == 0 || !s.HasLeader() {
		return len(f.users) == 0, nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, defaultsWait+2*s.cfg.ElectionTimeoutMax)
	defer cancel()
	if s.defaults.confirmed.Load() < f.number {
		if err := s.afterBarrier(ctx, nil); err != nil {
			return false, err
		}
		s.defaults.confirmedAt.Store(int64(time.Since(s.started)))
		s.defaults.confirmed.Store(f.number)
	}
	if s.sm.version.Load() < version.V060 || len(s.defaultChanges()) == 0 {
		return true, nil
	}
	_, err = s.cfg.RequestPeer(ctx, s.node.Status().Leader, recordDefaultsRequest)
	return false, err
}

// defaultChanges returns the changes that this node's file requires. First records come first,
// because requests wait for them.
func (s *Service) defaultChanges() []machine.SetDefault {
	f, records := s.usersFile(), s.sm.UserDefaults()
	var first, later []machine.SetDefault
	for _, name := range f.names {
		from := records.Of(name)
		switch change := (machine.SetDefault{User: name, From: from, To: f.users[name].Default(from)}); from {
		case change.To:
		case machine.UserDefault{}:
			first = append(first, change)
		default:
			later = append(later, change)
		}
		if len(first) == policy.MaxDefaultChanges {
			break
		}
	}
	return append(first, later[:min(len(later), policy.MaxDefaultChanges-len(first))]...)
}

// recordDefaults collects the changes of all members, and commits those that they agree on. A silent
// member repeats its request.
func (s *Service) recordDefaults(ctx context.Context) error {
	r := s.leadership.Load()
	if r == nil || s.sm.version.Load() < version.V060 {
		return errors.New("this node does not lead a cluster that has finished its upgrade")
	}
	st := s.node.Status()
	conf := peers.EffectiveConfig(&st)
	voters := conf.Voters()
	survey, cancel := context.WithTimeout(ctx, max(peers.RequestTimeout, s.cfg.ElectionTimeoutMax))
	defer cancel()
	reports := make([]policy.DefaultsReport, len(conf.Members))
	errs := make([]error, len(conf.Members))
	peers.Parallel(conf.Members, func(i int, m raft.Member) {
		reports[i].Voter = slices.Contains(voters, m.ID)
		if body, err := s.cfg.RequestPeer(survey, m.ID, defaultsRequest); err == nil {
			errs[i] = json.Unmarshal(body, &reports[i].Changes)
		}
	})
	agreed := policy.AgreedDefaults(s.sm.UserDefaults(), reports)
	if err := errors.Join(errs...); err != nil || len(agreed) == 0 {
		return err
	}
	if err := r.controlWithin(ctx, agreed...); err != nil {
		return err
	}
	records := s.sm.UserDefaults()
	for _, report := range reports { // a first record may overrule a member's file
		for _, change := range report.Changes {
			if now := records.Of(change.User); change.From.HTTP == "" && now.HTTP != "" {
				s.warnOfMove(change.User, change.To, now)
			}
		}
	}
	for _, c := range agreed { // no reload has reported a move by a restart
		change := c.Body.(*machine.SetDefault)
		s.warnOfMove(change.User, change.From, change.To)
	}
	return nil
}
