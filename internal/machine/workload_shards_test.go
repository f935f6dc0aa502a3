package machine

import (
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

// shardVerb reports, exits, acquires a member lock or forgets a group.
func (w *workload) shardVerb(c *Command, s *session) {
	group := []string{"g", "g/m", "h"}[(int(s.id)+w.pick(10)/9)%3]
	count := 4 + (int(s.id/3)+w.pick(10)/9)%2
	worker := []string{"a", "b"}[w.pick(2)]
	next := reportCommand(group, worker, count, shard.Phase(1+w.pick(3)))
	report := next.Body.(*ShardReport)
	switch w.pick(10) {
	case 0:
		next = forgetGroupCommand(group)
	case 1:
		report.Exit = true
	case 2:
		next = memberCommand(group, worker, count)
	case 3, 4, 5:
		report.Drain = time.Minute
		report.Broken = true
		report.Failing = 3
		report.Failures = []shard.Failure{{Shard: w.pick(5), Error: "error"}}
	}
	c.Kind = next.Kind
	c.Name = next.Name
	c.Body = next.Body
}
