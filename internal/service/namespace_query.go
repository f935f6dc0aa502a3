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
	return inspect(ctx, s, func(v *machine.View) []string { return v.Namespaces(after, limit) })
}

// Totals returns the totals of each namespace from this node's replica, which may be stale. The
// caller must check permissions.
func (s *Service) Totals(ctx context.Context, namespaces []string) ([]*coorddv1.TotalsReply, error) {
	return inspect(ctx, s, func(v *machine.View) (all []*coorddv1.TotalsReply) {
		for _, ns := range namespaces {
			all = append(all, handler.Totals(v, ns))
		}
		return all
	})
}

// inspect runs a short read on the applier goroutine.
func inspect[T any](ctx context.Context, s *Service, read func(*machine.View) T) (none T, _ error) {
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
