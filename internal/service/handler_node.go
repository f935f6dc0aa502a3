package service

import (
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/pkg/idgen"
)

// handlerNode implements handler.Node, so that the service need not export these methods.
type handlerNode struct{ s *Service }

func (s *Service) handlerNode() handler.Node { return handlerNode{s} }

func (n handlerNode) Settings() handler.Settings {
	c := &n.s.cfg
	return handler.Settings{Name: c.Name, ClusterName: c.ClusterName, DefaultTTL: c.Limits.TTLDefault,
		BatchCommands: c.Limits.BatchCommands, ClockDrift: c.Timing.ClockDrift, ClockGuard: c.Timing.ClockGuard}
}

func (n handlerNode) ClusterID() string         { return n.s.Cluster() }
func (n handlerNode) Now(stateTime int64) int64 { return n.s.now(stateTime) }
func (n handlerNode) MaxResponseBytes() int     { return n.s.maxResponseBytes() }

func (n handlerNode) WallClock() (now time.Time, base idgen.Clock) {
	now = n.s.cfg.WallClock()
	if b := n.s.clockBase.Load(); b != nil {
		base = *b
	}
	return now, base
}

func (n handlerNode) Supports(kind machine.Kind) bool {
	c := machine.Command{Kind: kind}
	return n.s.versionFor([]machine.Command{c}) >= c.Version()
}

func (n handlerNode) ShardGroups(v machine.Reader, ns string, now int64) []machine.ShardGroupInfo {
	return n.s.shardCache.get(ns, func() []machine.ShardGroupInfo { return v.ShardGroups(ns, now) })
}
