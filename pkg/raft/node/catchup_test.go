package node

import (
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// countingLog counts the entries that are read from a log.
type countingLog struct {
	storage.Log
	read *atomic.Int64
}

func (l countingLog) Entries(lo, hi uint64, maxBytes int) ([]raft.Entry, error) {
	es, err := l.Log.Entries(lo, hi, maxBytes)
	l.read.Add(int64(len(es)))
	return es, err
}

// restartAll restarts every node with a modified Config.
func (r *tcpCluster) restartAll(change func(*Config)) {
	r.stop()
	r.change = func(cfg *Config) {
		r.configure(cfg)
		change(cfg)
	}
	r.start()
}

// BenchmarkCatchUp measures how fast a follower receives 8 MiB of small entries that the leader has
// in memory or must read from Badger.
func BenchmarkCatchUp(b *testing.B) {
	const entries, entryBytes = 32 << 10, 208
	for _, source := range []struct {
		name         string
		maxTailBytes int
	}{{"memory", raft.DefaultMaxTailBytes}, {"badger", 1 << 20}} {
		b.Run(source.name, func(b *testing.B) {
			c := startTCPCluster(b, 3)
			c.leader()
			var read [4]atomic.Int64 // by member ID
			var fromBadger int64
			c.restartAll(func(cfg *Config) {
				cfg.Limits, cfg.StateMachine = Limits{MaxTailBytes: source.maxTailBytes}, nothing{}
				cfg.Log = countingLog{cfg.Log, &read[cfg.ID]}
			})
			b.ResetTimer()
			for range b.N {
				b.StopTimer()
				l := c.leader()
				late := c.others(l)[0]
				late.kill()
				results := make(chan error, entries)
				for range entries {
					l.Submit(make([]byte, entryBytes), func(_ Result, err error) { results <- err })
				}
				for range entries {
					must(b, <-results)
				}
				last := c.barrier(l)
				read[l.id].Store(0)
				late = c.startOne(late.id)
				// Exclude the time to reconnect.
				c.waitAny("contact with a leader", []*member{late}, func(_ *member, e Event) bool { return e.Leader != 0 })
				b.StartTimer()
				testenv.Eventually(b, "the follower to catch up", func() bool { return late.Status().Applied >= last })
				fromBadger += read[l.id].Load()
			}
			b.ReportMetric(float64(b.N)*entries/b.Elapsed().Seconds(), "entries/s")
			b.ReportMetric(float64(fromBadger)/float64(b.N), "entries-read/op")
		})
	}
}
