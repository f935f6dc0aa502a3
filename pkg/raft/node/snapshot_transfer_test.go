package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport"
)

// spyMessenger is a transport that lets a test inspect and change a node's requests.
type spyMessenger struct {
	transport.Transport
	mu       sync.Mutex
	requests func(body []byte) []byte // returns the body to send
	sent     int                      // snapshot bytes sent
}

func TestSnapshotCatchesUpMemberAfterCompaction(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		c.load(l, 20)
		c.agree(20)
		away := c.others(l)[0]
		away.kill()
		c.load(l, 300)
		must(t, l.Compact(c.ctx()))
		first := l.Status().First
		if first <= away.Status().Last {
			t.Fatalf("log starts at index %d, and the member has %d entries", first, away.Status().Last)
		}
		back := c.restart(away)
		<-back.Ready()
		c.agree(320)
		s := back.Status()
		if applied, restored, _ := back.machine.counts(); restored != 1 || applied > 60 {
			t.Errorf("restored %d times, %d entries applied", restored, applied)
		}
		if s.Snapshot == nil || s.First <= 100 || s.First > s.Snapshot.Index+1 {
			t.Errorf("the member that came back: %+v", s)
		}
		// The member then behaves like any other, including after a restart and as the leader.
		c.load(l, 10)
		c.agree(330)
		back.kill()
		if found := back.log.(*storage.Memory).Reopen().State(); found.ClusterID != l.Status().ClusterID || found.Base.Last == 0 {
			t.Errorf("its log: %+v", found)
		}
		back = c.restart(back)
		<-back.Ready()
		c.agree(330)
		must(t, l.TransferLeadership(c.ctx(), back.id))
		c.load(c.leader(back), 10)
		c.agree(340)
	})
}

// A member with a slow state machine may receive a second snapshot before it has restored the
// first. The log then starts after the first snapshot, which must not stop the node.
func TestSnapshotSupersededByNewerOne(t *testing.T) {
	t.Parallel()
	for _, durable := range []bool{false, true} {
		t.Run(fmt.Sprintf("durable machine %t", durable), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.change = func(cfg *Config) {
					if durable {
						cfg.StateMachine = durableFakeMachine{cfg.StateMachine.(*fakeMachine)}
					}
				}
				c.start()
				l := c.leader()
				c.load(l, 20)
				c.agree(20)
				slow := c.others(l)[0]
				gate := make(chan struct{})
				if !slow.Inspect(func(uint64) { <-gate }) {
					t.Fatal("failed to block the applier")
				}
				for range 2 {
					c.net.Isolate(slow.id)
					c.load(l, 100)
					// virtual time: the member becomes unreachable.
					time.Sleep((unreachableAfter + 1) * l.cfg.ElectionTimeoutMax)
					must(t, l.Compact(c.ctx()))
					to := l.Status().Snapshot.Index
					c.net.Rejoin(slow.id)
					testenv.Eventually(t, "the snapshot to replace the log", func() bool {
						_, err := slow.log.Position(to - 1)
						return errors.Is(err, storage.ErrCompacted)
					})
					c.load(l, 5) // committed after the snapshot
				}
				close(gate)
				c.agree(230)
				if _, restored, _ := slow.machine.counts(); restored == 0 {
					t.Error("state machine was not restored")
				}
			})
		})
	}
}

// count returns the number of snapshot bytes that the node has sent.
func (s *spyMessenger) count() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(s.sent)
}

func (s *spyMessenger) set(f func(body []byte) []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = f
}

// behind stops a follower, appends commands without it and compacts the leader's log.
func (c *cluster) behind(l *member, commands int) *member {
	c.t.Helper()
	away := c.others(l)[0]
	<-away.Ready() // a follower that has not stored the term must write before it can receive anything
	away.kill()
	c.load(l, commands)
	// virtual time: the follower becomes unreachable, so no entries are retained.
	time.Sleep((unreachableAfter + 1) * l.cfg.ElectionTimeoutMax)
	must(c.t, l.Compact(c.ctx()))
	return away
}

func TestSnapshotTransferResumes(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		away := c.behind(l, 1000) // about 2 MB
		size := c.stores[l.id].List()[0].Size
		broken := make(chan struct{})
		var once sync.Once
		l.messenger.set(func(body []byte) []byte {
			if part, err := decodeChunk(body[1:]); err == nil && part.offset > size/2 {
				once.Do(func() { close(broken); c.net.Isolate(away.id) })
			}
			return body
		})
		back := c.restart(away)
		<-broken
		time.Sleep(time.Minute) // virtual time: the transfer times out
		back.kill()             // the partial snapshot is kept, as it would be on disk
		back = c.restart(back)
		c.net.Rejoin(away.id)
		<-back.Ready()
		c.agree(1000)
		if sent := l.messenger.count(); sent > size+3*chunkBytes {
			t.Errorf("%d bytes were sent of a snapshot of %d", sent, size)
		}
	})
}

func TestSnapshotCorruptChunkIsResent(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		away := c.behind(l, 500)
		size := c.stores[l.id].List()[0].Size
		flipped := 0
		l.messenger.set(func(body []byte) []byte {
			if c, err := decodeChunk(body[1:]); err == nil && len(c.data) > 100 && flipped == 0 {
				flipped++
				body = slices.Clone(body)
				body[len(body)-50] ^= 1
			}
			return body
		})
		back := c.restart(away)
		<-back.Ready()
		c.agree(500)
		if sent := l.messenger.count(); flipped != 1 || sent <= size {
			t.Errorf("%d chunks flipped, %d bytes sent of a snapshot of %d", flipped, sent, size)
		}
		if _, restored, _ := back.machine.counts(); restored != 1 {
			t.Errorf("restored %d times", restored)
		}
	})
}

func TestSnapshotCorruptOnLeaderIsReplaced(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) { cfg.Snapshots = openFaultyStore(t, t.TempDir()) })
		away := c.behind(l, 200)
		l.cfg.Snapshots.(*faultyStore).flip(t)
		back := c.restart(away)
		<-back.Ready()
		c.agree(200)
	})
}

func TestSnapshotTransferRateIsBounded(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) { cfg.Limits.SnapshotBytesPerSecond = 256 << 10 })
		away := c.behind(l, 1000)
		start := time.Now()
		back := c.restart(away)
		// Status shows the progress, and the cluster stays available.
		time.Sleep(3 * time.Second) // virtual time
		c.propose(l, "x")
		if p := l.peer(away.id); p.SnapshotSent == 0 || p.SnapshotSent >= p.SnapshotSize || p.State != "snapshot" {
			t.Errorf("the peer's status: %+v", p)
		}
		<-back.Ready()
		c.agree(1001)
		if elapsed := time.Since(start); elapsed < 6*time.Second || elapsed > 20*time.Second { // 2 MB
			t.Errorf("the transfer took %v", elapsed)
		}
	})
}

// every is a policy that takes a snapshot after a fixed number of entries.
type every uint64

func (e every) Due(s LogStats) bool { return s.Entries >= uint64(e) }

func TestLearnerNeedsOnlyOneSnapshot(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) {
			cfg.Limits.SnapshotBytesPerSecond = 128 << 10
			cfg.Limits.CatchUpEntries = 1000
			cfg.CompactionPolicy = every(50)
		})
		away := c.behind(l, 300)
		size := c.stores[l.id].List()[0].Size
		back := c.restart(away)
		for range 20 { // take snapshots and compact the log during the transfer
			c.load(l, 10)
			time.Sleep(250 * time.Millisecond) // virtual time
		}
		<-back.Ready()
		c.agree(500)
		sent := l.messenger.count()
		if _, restored, _ := back.machine.counts(); restored != 1 || sent > size {
			t.Errorf("restored %d times, %d bytes were sent of a snapshot of %d", restored, sent, size)
		}
	})
}

// Request implements transport.Messenger.
func (s *spyMessenger) Request(ctx context.Context, to raft.MemberID, body []byte) ([]byte, error) {
	s.mu.Lock()
	requested := s.requests
	if c, err := decodeChunk(body[1:]); frameKind(body[0]) == frameChunk && err == nil {
		s.sent += len(c.data)
	}
	s.mu.Unlock()
	if requested != nil {
		body = requested(body)
	}
	return s.Transport.Request(ctx, to, body)
}

// A snapshot from the leader is restored only after the log has restarted at it. Otherwise a
// Durable state machine would be ahead of the log after a crash.
func TestSnapshotIsRestoredAfterLogInstall(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		away := c.behind(l, 300)
		back := c.restart(away)
		resume := back.disk.stall()
		time.Sleep(500 * time.Millisecond) // virtual time: the snapshot arrives
		if n := len(c.stores[away.id].List()); n != 1 {
			t.Fatalf("%d snapshots arrived", n)
		}
		if _, restored, _ := away.machine.counts(); restored != 0 {
			t.Error("restored before the log was written")
		}
		resume()
		<-back.Ready()
		c.agree(300)
	})
}

// newer is a store that rejects incoming snapshots as having an unsupported version.
type newer struct{ storage.Snapshots }

func (newer) Receive(raft.SnapshotMeta, int64) (storage.SnapshotReceiver, error) {
	return nil, fmt.Errorf("header: %w", storage.ErrSnapshotVersion)
}

// TestSnapshotOfNewerVersionIsNotFatal verifies that the member keeps running until it is upgraded,
// as in a rolling upgrade.
func TestSnapshotOfNewerVersionIsNotFatal(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		away := c.behind(l, 200)
		c.change = func(cfg *Config) { cfg.Snapshots = newer{cfg.Snapshots} }
		back := c.restart(away)
		requested := func() bool {
			back.snapshotReceiver.mu.Lock()
			defer back.snapshotReceiver.mu.Unlock()
			return back.snapshotReceiver.unreadable.Last > 0
		}
		if err := back.await(c.ctx(), requested); err != nil {
			t.Fatalf("no snapshot arrived: %v", err)
		}
		if err := back.Err(); err != nil {
			t.Fatalf("it stopped: %v", err)
		}
		c.load(l, 5)
	})
}
