package node

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

// real is a cluster on Badger logs, snapshot files and TCP.
type real struct {
	*cluster
	listeners map[raft.MemberID]net.Listener // of first starts
	dirs      map[raft.MemberID]string
	ways      map[raft.MemberID]*tcp.Transport
	logs      *strings.Builder // what nodes that start from now on log; nil: nowhere
}

func startReal(tb testing.TB, size int) *real {
	tb.Helper()
	dir := tb.TempDir() // removed when the nodes have ended
	r := &real{newCluster(tb, size), make(map[raft.MemberID]net.Listener), make(map[raft.MemberID]string), make(map[raft.MemberID]*tcp.Transport), nil}
	for i := range r.members {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(tb, err)
		m := &r.members[i]
		r.listeners[m.ID], r.dirs[m.ID], m.Address = l, filepath.Join(dir, m.Name), l.Addr().String()
	}
	r.change = r.furnish
	r.start()
	return r
}

// furnish gives a node what is real.
func (r *real) furnish(cfg *Config) {
	dir := r.dirs[cfg.ID]
	log, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: "test", Member: cfg.ID, MemberName: cfg.Name})
	must(r.t, err)
	snapshots, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(dir, "snapshots")})
	must(r.t, err)
	way := tcp.Config{Listener: r.listeners[cfg.ID]}
	if way.Listener == nil {
		way.Listen = r.members[cfg.ID-1].Address
	}
	r.listeners[cfg.ID] = nil
	t, err := tcp.New(way)
	must(r.t, err)
	cfg.Log, cfg.Snapshots, cfg.Transport, r.ways[cfg.ID] = log, snapshots, t, t
	cfg.ClusterHash, cfg.ElectionTimeoutMin = [16]byte{1}, 400*time.Millisecond // these run in real time, maybe beside much else
	if r.logs != nil {
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: r.logs})
	}
}

func TestThreeOverTCPOnBadger(t *testing.T) {
	t.Parallel()
	c := startReal(t, 3)
	first := c.leader()
	for range 20 {
		c.propose(first, "x")
	}
	c.same()
	// The leader is killed; the others go on; it comes back on its directory and follows.
	start := time.Now()
	first.kill()
	second := c.leader()
	t.Logf("a new leader after %v", time.Since(start))
	c.propose(second, "y")
	back := c.startOne(first.id)
	<-back.Ready()
	c.barrier(back)
	if got := back.machine.count(); got != 21 {
		t.Errorf("%d commands after the replay, want 21", got)
	}
	// An orderly stop hands over.
	term := second.Status().Term
	must(t, second.Stop(c.ctx()))
	third := c.leader()
	if s := third.Status(); s.Term <= term {
		t.Errorf("term %d after a handover from term %d", s.Term, term)
	}
	if res := c.propose(third, "z"); res.Value != 22 {
		t.Errorf("%v commands, want 22", res.Value)
	}
}

func TestAnOldCopyOfADirectoryIsFoundOut(t *testing.T) {
	t.Parallel()
	c := startReal(t, 3)
	l := c.leader()
	f := c.others(l)[0]
	c.propose(l, "x")
	c.barrier(f)
	f.kill()
	old := t.TempDir()
	must(t, os.CopyFS(old, os.DirFS(c.dirs[f.id])))
	f = c.startOne(f.id)
	for range 20 {
		c.propose(l, "y")
	}
	c.barrier(f)
	last := f.Status().Durable
	f.kill() // its mark is told at the next handshake only, so one more life is needed
	f = c.startOne(f.id)
	c.barrier(f)
	f.kill()
	c.dirs[f.id] = old
	c.logs = &strings.Builder{}
	f = c.startOne(f.id)
	<-f.Ready()
	c.barrier(f)
	if s := f.Status(); s.Recovering || s.Last < last {
		t.Errorf("after it caught up: %+v", s)
	}
	f.kill()
	if !strings.Contains(c.logs.String(), "more of this log than there is") {
		t.Error("a directory that went back in time was not found out")
	}
}

func BenchmarkProposeThreeBadgerTCP(b *testing.B) {
	for _, proposers := range []int{1, 64, 256} {
		b.Run(fmt.Sprintf("proposers=%d", proposers), func(b *testing.B) {
			c := startReal(b, 3)
			l := c.leader()
			proposeFrom(b, l.Node, proposers)
			for _, m := range c.nodes {
				must(b, m.Stop(context.Background()))
			}
		})
	}
}

func TestSnapshotsOverTCPOnBadger(t *testing.T) {
	t.Parallel()
	c := startReal(t, 3)
	c.fillTo(50, "before")
	l := c.leader()
	away := c.others(l)[0]
	c.barrier(away)
	away.kill()
	// More than the transport keeps for a peer that is away: that would do without a snapshot.
	c.fillTo(350, strings.Repeat(".", 20_000))
	for _, m := range c.running() { // whichever leads when it comes back
		c.barrier(m)
		must(t, m.Compact(c.ctx()))
		if first := m.Status().First; first < 300 {
			t.Fatalf("the log begins at %d", first)
		}
	}
	back := c.startOne(away.id)
	<-back.Ready()
	c.agree(350)
	if _, restored, _ := back.machine.counts(); restored != 1 {
		t.Errorf("restored %d times", restored)
	}
	c.fillTo(370, "after")
	c.agree(370)
	// All restart from what they have: snapshot and log.
	cluster := l.Status().ClusterID
	c.stop()
	c.start()
	c.fillTo(371, "again")
	c.agree(371)
	if now := c.leader().Status().ClusterID; now != cluster || cluster.IsZero() {
		t.Errorf("cluster ID %s, was %s", now, cluster)
	}
	for _, id := range []raft.MemberID{l.id, back.id} {
		if _, restored, _ := c.nodes[id].machine.counts(); restored != 1 {
			t.Errorf("node %d was restored %d times", id, restored)
		}
	}
}

// fillTo proposes until so many commands are applied, through the elections that a busy machine brings.
func (r *real) fillTo(want int, data string) {
	r.t.Helper()
	var err error
	for range 10 {
		l := r.leader()
		r.barrier(l)
		_, kept := l.machine.state()
		err = nil
		for n := len(kept); n < want && err == nil; n++ {
			_, err = l.Propose(r.ctx(), []byte(data))
		}
		if err == nil {
			return
		}
	}
	r.t.Fatal(err)
}

// wipe gives a member that does not run an empty directory.
func (r *real) wipe(id raft.MemberID) { r.dirs[id] = r.t.TempDir() }

// refuses waits until a node has called another one and did not like its incarnation: by then the one that was
// called knows whatever its caller has seen of it.
func (r *real) refuses(by, id raft.MemberID) {
	r.t.Helper()
	for limit := r.ctx(); !strings.Contains(r.ways[by].Stats()[id].LastError, "its data directory was lost"); time.Sleep(5 * time.Millisecond) {
		if limit.Err() != nil {
			r.t.Fatalf("node %d never refused %d: %+v", by, id, r.ways[by].Stats()[id])
		}
	}
}

// owesNothing checks, in the directory of a member that was killed, that it took no mark for its own that it did
// not write.
func (r *real) owesNothing(id raft.MemberID) {
	r.t.Helper()
	log, err := badgerlog.Open(badgerlog.Options{Dir: r.dirs[id], ClusterName: "test", Member: id})
	must(r.t, err)
	defer log.Close()
	if s := log.State(); s.Recovering != nil {
		r.t.Errorf("the fresh directory of member %d lacks %+v, which another directory wrote", id, *s.Recovering)
	}
}

// ranTwice starts three nodes, each of which has seen a late mark of each other one.
func ranTwice(t *testing.T) *real {
	c := startReal(t, 3)
	l := c.leader()
	for range 20 {
		c.propose(l, "x")
	}
	c.same()
	for _, m := range c.members { // marks are told at handshakes
		c.nodes[m.ID].kill()
		c.startOne(m.ID)
		c.barrier(c.nodes[m.ID])
	}
	return c
}

func TestAWipedMemberOwesNothingOfItsFormerDirectory(t *testing.T) {
	t.Parallel()
	c := ranTwice(t)
	l := c.leader()
	gone := c.others(l)[0]
	gone.kill()
	c.wipe(gone.id)
	fresh := c.startOne(gone.id)
	for _, m := range c.others(fresh) {
		if slot := m.witness.latest(fresh.id).Slot; slot <= 2 { // both slots of an empty sidecar are written
			t.Fatalf("node %d has seen slot %d only", m.id, slot)
		}
		c.refuses(m.id, fresh.id)
	}
	if s := fresh.Status(); s.Recovering {
		t.Errorf("the wiped member recovers: %+v", s)
	}
	if _, mark := fresh.cfg.Log.Mark(); mark != (raft.Mark{}) {
		t.Errorf("the wiped member has mark %+v", mark)
	}
	fresh.kill()
	c.owesNothing(fresh.id)
}

func TestAFreshClusterOwesNothingToAnOldOneThatStillRuns(t *testing.T) {
	t.Parallel()
	c := ranTwice(t)
	old := c.nodes[3]
	for _, id := range []raft.MemberID{1, 2} {
		c.nodes[id].kill()
		c.wipe(id)
	}
	one, two := c.startOne(1), c.startOne(2)
	c.refuses(3, 1)
	c.refuses(3, 2)
	old.kill()
	c.wipe(3)
	c.startOne(3)
	// No member recovers: with any one of them gone the others are a quorum.
	c.propose(c.leader(), "x")
	for _, m := range []*member{one, two} {
		if s := m.Status(); s.Recovering {
			t.Errorf("a fresh member recovers: %+v", s)
		}
	}
	l := c.leader()
	l.kill()
	c.propose(c.leader(), "y")
	c.stop()
	for _, m := range c.members {
		c.owesNothing(m.ID)
	}
}
