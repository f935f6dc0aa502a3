package node

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	peerhttp "github.com/coordd/coordd/pkg/transport/http"
	"github.com/coordd/coordd/pkg/transport/inmem"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/udp"
)

var (
	memorySeeds = flag.Int("config.seeds", 20, "configurations to draw for the in-memory log and transport")
	diskSeeds   = flag.Int("config.disk-seeds", 3, "configurations to draw for Badger with TCP, UDP and HTTP")
)

func TestDrawnConfigsInMemory(t *testing.T) {
	t.Parallel()
	for seed := range *memorySeeds {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := &drawnCluster{t: t, kind: "Inmem", network: inmem.NewNetwork(), timeout: 20 * time.Minute}
				if seed%3 == 0 {
					c.base.Node.Compaction = CompactionIncremental
				}
				random := rand.New(rand.NewPCG(uint64(seed), 1))
				c.fields = drawFields(random, commonCandidates, "Node", "Policy", "Inmem")
				c.run([]string{"host1", "host2", "host3"})
			})
		})
	}
}

func TestDrawnConfigsOnDisk(t *testing.T) {
	t.Parallel()
	from := maps.Clone(commonCandidates)
	maps.Copy(from, realTimeCandidates)
	for seed := range *diskSeeds {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			c := &drawnCluster{t: t, kind: []string{"TCP", "UDP", "HTTP"}[seed%3], dir: t.TempDir(),
				authority: credentialstest.New(t, "test"), timeout: testenv.Timeout}
			c.base.TLS = true
			c.base.Node = Config{ElectionTimeoutMin: 400 * time.Millisecond, AppendStallLimit: time.Minute}
			c.base.TCP = tcp.Config{ConnectTimeout: 10 * time.Second, IdleTimeout: 10 * time.Second}
			parts := []string{"Node", "Policy", "Log", "Store", "OmitSnapshots", "TLS", "TCP"}
			if c.kind != "TCP" {
				parts = append(parts, c.kind)
			}
			c.fields = drawFields(rand.New(rand.NewPCG(uint64(seed), 2)), from, parts...)
			c.run(testenv.Addresses(t, 3))
		})
	}
}

// drawnCluster is a cluster of three members with the same drawn configuration.
type drawnCluster struct {
	t       *testing.T
	kind    string // the transport's part of drawnConfig
	timeout time.Duration
	base    drawnConfig
	fields  []drawnField

	network   *inmem.Network // nil on disk
	dir       string
	authority credentialstest.Authority

	members []raft.Member
	nodes   [3]*Node

	machines [3]*checksumMachine
	synced   [3]syncedChecksum
}

// run checks the property: either an error names a drawn field, or the members commit, compact,
// restart and catch up. After an error, run continues without the named fields.
func (c *drawnCluster) run(addresses []string) {
	for i, address := range addresses {
		c.members = append(c.members, raft.Member{ID: raft.MemberID(i + 1), Name: fmt.Sprint("n", i+1), Address: address})
	}
	c.base.Node.Limits = Limits{TrailingEntries: 2, CatchUpEntries: 2} // catch up from a snapshot
	defer c.stop(0, 1, 2)
	for err := c.open(0); err != nil; err = c.open(0) {
		rest := withoutNamedFields(c.fields, err)
		if len(rest) == len(c.fields) {
			c.t.Fatalf("startup returned %q, want an error that names one of %v", err, c.fields)
		}
		c.fields = rest
	}
	c.t.Logf("%s with %v", c.kind, c.fields)
	c.start(1, 2)
	c.commit()
	c.checkAgreement()

	c.stop(2)
	c.commit()
	c.compact(0, 1)
	c.commit()
	c.start(2)
	want := c.checkAgreement()

	c.stop(0, 1, 2)
	c.start(0, 1, 2)
	if got := c.checkAgreement(); got != want {
		c.t.Fatalf("checksum after the restart is %x, want %x", got, want)
	}
}

func (c *drawnCluster) open(i int) error {
	drawn := c.base.with(c.fields)
	cfg := drawn.Node
	cfg.ID = c.members[i].ID
	cfg.Name = c.members[i].Name
	cfg.Members = c.members
	cfg.CompactionPolicy = drawn.Policy
	c.machines[i] = &checksumMachine{}
	cfg.StateMachine = c.machines[i]
	if cfg.Compaction == CompactionIncremental {
		c.machines[i].sum.Store(c.synced[i].sum)
		cfg.StateMachine = &durableChecksum{checksumMachine: c.machines[i], synced: &c.synced[i]}
	}
	var err error
	if cfg.Transport, err = c.newTransport(drawn, c.members[i]); err != nil {
		return err
	}
	err = c.openStorage(drawn, &cfg, c.nodes[i])
	if err == nil {
		c.nodes[i], err = Start(cfg)
	}
	if err != nil {
		must(c.t, cfg.Transport.Close(context.Background()))
		for _, opened := range []io.Closer{cfg.Log, cfg.Snapshots} {
			if opened != nil {
				must(c.t, opened.Close())
			}
		}
	}
	return err
}

func (c *drawnCluster) newTransport(drawn drawnConfig, m raft.Member) (transport.Transport, error) {
	drawn.TCP.Listen = m.Address
	if drawn.TLS {
		drawn.TCP.Credentials = c.authority.Member(c.t, m.Name)
	}
	switch c.kind {
	case "TCP":
		return tcp.New(drawn.TCP)
	case "UDP":
		drawn.UDP.TCP = drawn.TCP
		return udp.New(drawn.UDP)
	case "HTTP":
		drawn.HTTP.TCP = drawn.TCP
		return peerhttp.New(drawn.HTTP)
	}
	drawn.Inmem.Address = m.Address
	return c.network.New(drawn.Inmem), nil
}

func (c *drawnCluster) openStorage(drawn drawnConfig, cfg *Config, previous *Node) error {
	if c.network != nil {
		cfg.Log = storage.NewMemory()
		if previous != nil {
			cfg.Log = previous.cfg.Log.(*storage.Memory).Reopen()
			cfg.Snapshots = previous.cfg.Snapshots.(*snapstore.Memory).Reopen()
		}
		return nil
	}
	drawn.Log.Dir = filepath.Join(c.dir, cfg.Name)
	drawn.Log.ClusterName = "test"
	drawn.Log.Member = cfg.ID
	log, err := badgerlog.Open(drawn.Log)
	if err != nil {
		return err
	}
	cfg.Log = log
	if drawn.OmitSnapshots {
		return nil
	}
	drawn.Store.Dir = drawn.Log.Dir + "-snapshots"
	store, err := snapstore.Open(drawn.Store)
	if err != nil {
		return err
	}
	cfg.Snapshots = store
	return nil
}

func (c *drawnCluster) start(members ...int) {
	c.t.Helper()
	for _, i := range members {
		must(c.t, c.open(i))
	}
	for _, n := range c.nodes {
		c.retry("WaitReady", n.WaitReady)
	}
}

func (c *drawnCluster) stop(members ...int) {
	for _, i := range members {
		if n := c.nodes[i]; n != nil {
			if err := n.Stop(context.Background()); err != nil {
				c.t.Errorf("Stop of member %d returned %v, want success", i+1, err)
			}
		}
	}
}

// retry runs an operation until it succeeds. Only leader changes and backpressure may delay it.
func (c *drawnCluster) retry(operation string, attempt func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	for err := attempt(ctx); err != nil; err = attempt(ctx) {
		transient := errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) || errors.Is(err, raft.ErrBusy)
		if !transient || ctx.Err() != nil {
			c.t.Fatalf("%s returned %v, want success", operation, err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// commit proposes commands around the size limits. Only a command above the limits may be rejected.
// The last command always commits, which settles any earlier attempt with an unknown outcome.
func (c *drawnCluster) commit() {
	c.t.Helper()
	limits := c.nodes[0].cfg.Limits
	largest := min(limits.MaxMessageBytes, limits.MaxUncommittedBytes) - new(raft.Entry).Size()
	large := min(largest, 1<<20)
	for _, size := range []int{0, 1, large, large + 1, 1, 5000, 1, 1} {
		c.retry(fmt.Sprintf("Propose of %d bytes", size), func(ctx context.Context) error {
			for _, n := range c.nodes {
				if n.LeadershipContext().Err() != nil {
					continue
				}
				_, err := n.Propose(ctx, make([]byte, size))
				if size > largest && errors.Is(err, raft.ErrTooLarge) {
					return nil
				}
				return err
			}
			return raft.ErrNotLeader
		})
	}
}

func (c *drawnCluster) compact(members ...int) {
	c.t.Helper()
	if c.base.with(c.fields).OmitSnapshots {
		return
	}
	for _, i := range members {
		c.retry("EnsureConsistency", c.nodes[i].EnsureConsistency)
		c.retry("Compact", c.nodes[i].Compact)
		if machine, ok := c.nodes[i].cfg.StateMachine.(*durableChecksum); ok {
			if !machine.saved.Load() {
				c.t.Fatalf("member %d has no checkpoint after Compact, want one", i+1)
			}
		} else if c.nodes[i].Status().Snapshot == nil {
			c.t.Fatalf("member %d has no snapshot after Compact, want one", i+1)
		}
	}
}

// checkAgreement returns the checksum that all members must have.
func (c *drawnCluster) checkAgreement() uint32 {
	c.t.Helper()
	var sums [3]uint32
	for i, n := range c.nodes {
		c.retry("EnsureConsistency", n.EnsureConsistency)
		sums[i] = c.machines[i].sum.Load()
	}
	if sums[0] == 0 || sums[0] != sums[1] || sums[0] != sums[2] {
		c.t.Fatalf("the members have checksums %x, want equal and nonzero values", sums)
	}
	return sums[0]
}

// checksumMachine keeps a checksum of all commands, so its snapshots are small.
type checksumMachine struct{ sum atomic.Uint32 }

func (m *checksumMachine) Apply(e raft.Entry) (any, error) {
	if e.Kind == raft.EntryCommand {
		m.sum.Store(crc32.Update(m.sum.Load()+1, crc32.IEEETable, e.Data))
	}
	return nil, nil
}

func (m *checksumMachine) Snapshot() (SnapshotView, error) { return checksumView(m.sum.Load()), nil }

func (m *checksumMachine) Restore(r io.Reader) error {
	var sum uint32
	err := binary.Read(r, binary.BigEndian, &sum)
	m.sum.Store(sum)
	return err
}

type checksumView uint32

func (v checksumView) Save(w io.Writer) error { return binary.Write(w, binary.BigEndian, uint32(v)) }
func (checksumView) Release()                 {}

// syncedChecksum is the part of a durableChecksum that survives a restart.
type syncedChecksum struct {
	index      uint64
	sum        uint32
	checkpoint []byte
}

// durableChecksum is a Checkpointer that syncs only at a checkpoint.
type durableChecksum struct {
	*checksumMachine
	synced *syncedChecksum
	saved  atomic.Bool
}

func (m *durableChecksum) LastApplied() uint64 { return m.synced.index }

func (m *durableChecksum) SyncedCheckpoint() ([]byte, error) { return m.synced.checkpoint, nil }

func (m *durableChecksum) SaveCheckpoint(checkpoint []byte) error {
	meta, err := decodeCheckpoint(checkpoint) // the snapshots of a checksumMachine have no index
	if err != nil {
		return err
	}
	*m.synced = syncedChecksum{meta.Index, m.sum.Load(), checkpoint}
	m.saved.Store(true)
	return nil
}
