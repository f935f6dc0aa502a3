package node

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

// tcpCluster is a cluster on Badger logs, snapshot files and TCP.
type tcpCluster struct {
	*cluster
	listeners  map[raft.MemberID]net.Listener // used for each node's initial start
	dirs       map[raft.MemberID]string
	transports map[raft.MemberID]*tcp.Transport
	logs       *strings.Builder // if not nil, receives the logs of nodes started later
}

func startTCPCluster(tb testing.TB, size int) *tcpCluster {
	tb.Helper()
	r := newTCPCluster(tb, size)
	r.start()
	return r
}

func newTCPCluster(tb testing.TB, size int) *tcpCluster {
	tb.Helper()
	dir := tb.TempDir() // removed after the nodes have stopped
	r := &tcpCluster{newCluster(tb, size), make(map[raft.MemberID]net.Listener), make(map[raft.MemberID]string), make(map[raft.MemberID]*tcp.Transport), nil}
	for i := range r.members {
		l, err := net.Listen("tcp", testenv.Addresses(tb, 1)[0]) // a restart binds it again
		must(tb, err)
		m := &r.members[i]
		r.listeners[m.ID], r.dirs[m.ID], m.Address = l, filepath.Join(dir, m.Name), l.Addr().String()
	}
	r.change = r.configure
	return r
}

// configure gives a node its Badger log, snapshot directory and TCP transport.
func (r *tcpCluster) configure(cfg *Config) {
	dir := r.dirs[cfg.ID]
	log, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: "test", Member: cfg.ID, MemberName: cfg.Name})
	must(r.t, err)
	snapshots, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(dir, "snapshots")})
	must(r.t, err)
	// The default timeouts drop connections on a busy machine.
	tcpConfig := tcp.Config{Listener: r.listeners[cfg.ID], ConnectTimeout: 10 * time.Second, IdleTimeout: 10 * time.Second}
	if tcpConfig.Listener == nil {
		tcpConfig.Listen = r.members[cfg.ID-1].Address
	}
	r.listeners[cfg.ID] = nil
	t, err := tcp.New(tcpConfig)
	must(r.t, err)
	cfg.Log, cfg.Snapshots, cfg.Transport, r.transports[cfg.ID] = log, snapshots, t, t
	// These tests run in real time, possibly under load.
	cfg.ClusterHash, cfg.ElectionTimeoutMin = [16]byte{1}, 400*time.Millisecond
	if r.logs != nil {
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: r.logs})
	}
}

func BenchmarkProposeThreeBadgerTCP(b *testing.B) {
	for _, proposers := range []int{1, 64, 256} {
		b.Run(fmt.Sprintf("proposers=%d", proposers), func(b *testing.B) {
			c := startTCPCluster(b, 3)
			l := c.leader()
			proposeFrom(b, l.Node, proposers)
			for _, m := range c.nodes {
				must(b, m.Stop(context.Background()))
			}
		})
	}
}
