package gauges

import (
	"fmt"
	"testing"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
)

func TestEveryNamespaceKeepsANamedShardGroupPerState(t *testing.T) {
	t.Parallel()
	var groups []machine.ShardGroupInfo
	add := func(ns string, health shard.Health) {
		var g machine.ShardGroupInfo
		g.Namespace = ns
		g.Health = health
		groups = append(groups, g)
	}
	for range maxNamedShardGroups {
		add("a", shard.Down)
	}
	add("a", shard.Stopped)
	for i := range 2 * maxNamedShardGroups {
		add(fmt.Sprint("b", i), shard.Degraded)
	}
	alerts := map[string]bool{}
	named := namedShardGroups(groups)
	for _, g := range named {
		alerts[g.Namespace+" "+g.State] = true
	}
	if want := 2*maxNamedShardGroups + 2; len(alerts) != want || len(named) != want {
		t.Errorf("namedShardGroups returned %d groups for %d alerts, want %d of each", len(named), len(alerts), want)
	}
}
