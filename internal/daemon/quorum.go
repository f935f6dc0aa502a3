package daemon

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/pkg/raft/node"
)

// electionLimit returns an upper bound on the duration of a normal election, including split votes.
// The floor of two seconds covers slow disks and scheduling delays, which do not scale with the
// election timeout.
func electionLimit(c *config.Config) time.Duration { return max(2*time.Second, 3*c.ElectionTimeoutMax) }

// clusterTimeout bounds one HTTP request to the cluster. It must be long enough to detect a leader
// failure and elect a new leader.
func (d *Daemon) clusterTimeout() time.Duration {
	return cmp.Or(d.apiTimeout, max(5*time.Second, d.cfg.ElectionTimeoutMax+electionLimit(&d.cfg)))
}

// watchQuorum returns a function that reports whether the node has had no leader for longer than
// electionLimit. The watch stops when the node stops.
func (d *Daemon) watchQuorum() (lost func() bool) {
	events, _ := d.node.Events() // the node closes the channel when it stops
	w := &quorumWatch{limit: electionLimit(&d.cfg)}
	go w.follow(events)
	return w.lost
}

// quorumWatch measures how long a node has been without a leader.
type quorumWatch struct {
	limit time.Duration
	since atomic.Pointer[time.Time] // nil while a leader is known
}

func (w *quorumWatch) follow(events <-chan node.Event) {
	for e := range events {
		if e.Leader != 0 {
			w.since.Store(nil)
		} else if w.since.Load() == nil {
			now := time.Now()
			w.since.Store(&now)
		}
	}
}

func (w *quorumWatch) lost() bool {
	since := w.since.Load()
	return since != nil && time.Since(*since) > w.limit
}
