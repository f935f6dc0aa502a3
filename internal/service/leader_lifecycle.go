package service

import (
	"fmt"
	"time"

	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/idgen"
)

// run executes the actions of policy.Lifecycle until leadership ends. An error means that the
// leader could not start serving.
func (r *leadership) run() error {
	s := r.s
	var lifecycle policy.Lifecycle
	lastConnected := time.Now()
	next := time.NewTimer(0)
	defer next.Stop()
	defer s.clockBase.Store(nil)
	for {
		select {
		case <-r.ctx.Done():
			return nil
		case <-s.ctx.Done():
			return nil
		case <-next.C:
		}
		serving := r.serving.Load()
		connected := s.NATSHealthy() || serving && !s.CutOff()
		if connected {
			lastConnected = time.Now()
		}
		action, delay := lifecycle.Next(time.Since(s.started), s.cfg.Timing.NATSLost, connected, serving)
		switch action {
		case policy.Nothing:
			if interval := s.cfg.Timing.ProbeInterval; serving && s.NATSErrorAfter(interval) == nil {
				delay = max(delay, interval) // no earlier check could find a fault
			}
		case policy.InitDomain:
			if err := r.initDomain(); err != nil {
				return fmt.Errorf("failed to initialize the ID domain: %w", err)
			}
			if state, reached := s.upgradeState(); state == policy.UpgradeRaised { // before the first client request
				if err := r.finishUpgrade(r.ctx, reached); err != nil && r.stopCause() == nil {
					s.cfg.Logger.Warn("failed to finish the upgrade; retrying", "error", err)
				}
			}
			s.wg.Go(r.watchUpgrade)
		case policy.Listen:
			r.closeClockGap()
			if err := r.listen(); err != nil {
				return err
			}
			s.wg.Go(r.watchClock)
			notify(s.sm.hasher.changed)
		case policy.Serve:
			r.serve()
		case policy.Stop:
			s.cfg.Logger.Warn("other members are unreachable over NATS; pausing expiry",
				"for", s.cfg.Timing.NATSLost, "error", s.NATSErrorAfter(0))
			r.stopped = true
			// If this entry fails to commit, no later entry in this term can commit either, so
			// nothing expires.
			_ = r.setServing(false)
		case policy.HandOver:
			r.handOver(time.Since(lastConnected))
		}
		next.Reset(delay)
	}
}

// listen subscribes this leader to client requests. It blocks while the leader is yielding to
// another cluster.
func (r *leadership) listen() error {
	s := r.s
	for ; s.BlocksLeader(); peers.Sleep(s.ctx, policy.RetryBackoff) {
		if err := r.stopCause(); err != nil {
			return err
		}
	}
	s.recordClock()
	r.ticks.watch()
	s.sm.watcher.Store(s.watches)
	if err := r.beginTransition(s.ctx); err != nil {
		return err
	}
	err := r.subscribe()
	r.endTransition()
	if err != nil {
		return err
	}
	r.republishEvents()
	// Scripts written for 0.2.0 wait for this text.
	s.cfg.Logger.Info("taking commands", "term", s.node.Status().Term)
	notify(r.members.begin)
	return nil
}

// serve resumes expiry if clients can reach this leader.
func (r *leadership) serve() {
	log := r.s.cfg.Logger
	switch {
	case !r.s.AwaitReachable(r.ctx):
		if r.stopCause() == nil {
			log.Warn("not yet reachable through the other members' NATS servers; expiry remains paused")
		}
	case r.setServing(true) == nil && r.stopped:
		log.Info("NATS connectivity restored; serving again")
		r.stopped = false
	}
}

// recordClock records the wall clock time when this node becomes leader.
func (s *Service) recordClock() {
	if now, ok := s.node.ClusterTime(); ok {
		s.clockBase.Store(&idgen.Clock{Wall: s.cfg.WallClock().UnixNano(), At: now})
	}
}
