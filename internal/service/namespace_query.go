package service

import (
	"context"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/pkg/raft"
)

// Namespaces returns, in order, up to limit namespaces in use that sort after the given one. It
// reads this node's replica, which may be stale. The caller must check permissions.
func (s *Service) Namespaces(ctx context.Context, after string, limit int) ([]string, error) {
	return inspect(ctx, s, func(v machine.Reader) []string { return v.Namespaces(after, limit) })
}

// Totals returns the totals of each namespace from this node's replica, which may be stale. The
// caller must check permissions. With health, Totals also scans the jobs and shard groups.
func (s *Service) Totals(ctx context.Context, namespaces []string, health bool) ([]*coorddv1.TotalsReply, error) {
	all := make([]*coorddv1.TotalsReply, len(namespaces))
	v, err := inspect(ctx, s, func(live machine.Reader) machine.Reader {
		for i, ns := range namespaces {
			all[i] = handler.Totals(live.Index(), live.Totals(ns))
		}
		if !health {
			return nil
		}
		return s.sm.machine.View()
	})
	if err != nil {
		return nil, err
	}
	if !health {
		return all, nil
	}
	for i, ns := range namespaces {
		handler.AddHealth(all[i], s.handlerNode(), v, ns, s.now(v.Now()))
	}
	return all, nil
}

// JobCounts returns the job statistics of this node's replica, with up to names unhealthy jobs.
func (s *Service) JobCounts(ctx context.Context, names int) (machine.JobCounts, error) {
	// Counting visits every unhealthy job, which must not delay the applier.
	v, err := inspect(ctx, s, func(machine.Reader) machine.Reader { return s.sm.machine.View() })
	if err != nil {
		return machine.JobCounts{}, err
	}
	return v.JobCounts(s.cfg.WallClock().UnixNano(), names), nil
}

// MissedRuns returns the number of missed runs that this node has seen since its start.
func (s *Service) MissedRuns() uint64 { return s.sm.missedRuns.Total() }

// ShardGroups returns the shard groups of all namespaces from this node's replica.
func (s *Service) ShardGroups(ctx context.Context) ([]machine.ShardGroupInfo, error) {
	v, err := inspect(ctx, s, func(machine.Reader) machine.Reader { return s.sm.machine.View() })
	if err != nil {
		return nil, err
	}
	var groups []machine.ShardGroupInfo
	now := s.now(v.Now())
	for _, ns := range v.ShardNamespaces() {
		groups = append(groups, s.handlerNode().ShardGroups(v, ns, now)...)
	}
	return groups, nil
}

// inspect runs a short read on the applier goroutine.
func inspect[T any](ctx context.Context, s *Service, read func(machine.Reader) T) (none T, _ error) {
	done := make(chan T, 1)
	if !s.node.Inspect(func(uint64) { done <- read(s.sm.machine.Live()) }) {
		return none, raft.ErrBusy
	}
	select {
	case result := <-done:
		return result, nil
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}
