//go:build disk

package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

const (
	walBlocks       = 4096   // each write to the WAL uses at least one
	retainedEntries = 10_000 // by a log compaction
)

// longLog holds the directories of a stopped cluster whose logs are longer than their WALs. With a
// shorter log, the WAL would hide a loss in Badger's files. Each test runs on a copy.
type longLog struct {
	nodes        []testenv.Node
	ends         []raft.Mark // of each node's log
	acknowledged int64       // the highest number that a client has received
	obsolete     []string    // the files in badger/ that the node must eventually delete
}

// longLogCluster writes a longLog, or runs on a copy of one.
type longLogCluster struct {
	*cluster
	longLog
	disk *disk // holds all nodes of a copy
}

// memoryDir returns a temporary directory in which syncs are fast.
func memoryDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	testenv.Must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, ""))
	t.Cleanup(func() { testenv.Must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

// newLongLogCluster configures n nodes with empty directories.
func newLongLogCluster(t *testing.T, n int) *longLogCluster {
	t.Helper()
	empty := longLog{nodes: testenv.Loopback("", freePorts(t, testenv.PortsPerNode*n))}
	return empty.clusterIn(t, memoryDir(t))
}

func (l longLog) clusterIn(t *testing.T, dir string) *longLogCluster {
	t.Helper()
	var nodes []testenv.Node
	for _, n := range l.nodes {
		n.DataDir = filepath.Join(dir, n.Name)
		nodes = append(nodes, n)
	}
	l.nodes = nodes
	c := &longLogCluster{cluster: layOut(t, testenv.Plain(), buildBinary(t), t.TempDir(), nodes), longLog: l}
	if len(nodes) > 1 {
		c.Configure("--election-timeout-min", "300ms")
	} else {
		c.Members[0].Unset("--nats-routes")
	}
	return c
}

// copyToDisk returns a stopped cluster on a new disk.
func (l longLog) copyToDisk(t *testing.T) *longLogCluster {
	t.Helper()
	d := newDisk(t, memoryDir(t), "disk", smallDiskMiB+100)
	for _, n := range l.nodes {
		testenv.Must(t, system("cp", "-a", n.DataDir, d.mount))
	}
	testenv.Must(t, system("sync", "--file-system", d.mount))
	c := l.clusterIn(t, d.mount)
	c.disk = d
	return c
}

// appendLarge appends n entries of 4 KB, which Badger keeps in its value log.
func (c *longLogCluster) appendLarge(n int) {
	c.t.Helper()
	ctx := c.t.Context()
	app, err := c.connectApp(ctx, client.WithTTL(ttl), client.WithTimeout(testenv.Timeout))
	testenv.Must(c.t, err)
	defer app.Close()
	meta := client.Meta(map[string]string{"payload": strings.Repeat("payload ", 500)})
	for range n {
		lock, err := app.Lock(ctx, "large", meta)
		testenv.Must(c.t, err)
		testenv.Must(c.t, lock.Unlock(ctx))
	}
}

// wrapWAL appends entries until no WAL holds a current entry.
func (c *longLogCluster) wrapWAL() {
	c.t.Helper()
	c.agree()
	status, err := queryStatus(c.Members[0])
	testenv.Must(c.t, err)
	c.count(walBlocks)
	for _, nd := range c.Members { // a follower may combine several entries in one write
		testenv.Eventually(c.t, "the WAL of "+nd.Name+" to wrap", func() bool {
			c.count(100)
			return firstIndexInWAL(c.t, nd) > status.AppliedIndex
		})
	}
}

// firstIndexInWAL returns the lowest index that the WAL could restore.
func firstIndexInWAL(t *testing.T, nd *node) (first uint64) {
	t.Helper()
	owner, err := badgerlog.Identify(nd.DataDir)
	testenv.Must(t, err)
	wal, err := os.ReadFile(filepath.Join(nd.DataDir, "journal"))
	testenv.Must(t, err)
	for offset := 0; offset < len(wal); offset += ledger.BlockBytes {
		w, err := ledger.ParseWrite(wal[offset:], int64(offset), &owner)
		if err == nil && (first == 0 || w.After() < first) {
			first = w.After() + 1
		}
	}
	return first
}

// stop shuts all nodes down cleanly.
func (c *longLogCluster) stop() {
	c.t.Helper()
	for _, nd := range c.Members {
		nd.Terminate(c.t)
	}
}

// save returns the directories of the stopped cluster.
func (c *longLogCluster) save() longLog {
	c.t.Helper()
	c.ends = nil
	for _, nd := range c.Members {
		log, err := readLog(nd.DataDir)
		testenv.Must(c.t, err)
		end, err := log.Position(log.State().HardState.Commit)
		testenv.Must(c.t, log.Close())
		testenv.Must(c.t, err)
		c.ends = append(c.ends, end)
	}
	c.checkLogs()
	return c.longLog
}

// checkLogs checks that each stopped node has the saved log, and that its WAL has wrapped. The hash
// of the last entry covers all earlier entries.
func (c *longLogCluster) checkLogs() {
	c.t.Helper()
	for i, nd := range c.Members {
		log, err := readLog(nd.DataDir)
		if err != nil {
			c.t.Fatalf("reading the log of %s failed: %v, want the whole log", nd.Name, err)
		}
		state := log.State()
		want := c.ends[i]
		got, err := log.Position(want.Last)
		testenv.Must(c.t, log.Close())
		if state.Recovering != nil {
			c.t.Fatalf("the log of %s ends at %d, want the acknowledged index %d", nd.Name, state.Last, state.Recovering.Last)
		}
		if err != nil || got != want {
			c.t.Fatalf("Position(%d) in the log of %s returned %+v, %v, want %+v", want.Last, nd.Name, got, err, want)
		}
		if first := firstIndexInWAL(c.t, nd); first <= state.First {
			c.t.Fatalf("the WAL of %s starts at %d, want a wrapped WAL without the log's first index %d", nd.Name, first, state.First)
		}
	}
}

// startIntact starts the stopped nodes. All nodes must serve without recovery.
func (c *longLogCluster) startIntact() {
	c.t.Helper()
	for _, nd := range c.Members {
		testenv.Must(c.t, nd.Launch())
	}
	testenv.Eventually(c.t, "all nodes to be ready", func() bool {
		ready := true
		for _, nd := range c.Members {
			code, _ := nd.Get("/readyz")
			if nd.PID() == 0 {
				c.t.Fatalf("%s exited with %q, want an intact start", nd.Name, lastOutputLine(nd))
			}
			if loss := logLoss.FindString(nd.Output()); loss != "" {
				c.t.Fatalf("%s logged %q, want an intact start", nd.Name, loss)
			}
			ready = ready && code == http.StatusOK
		}
		return ready
	})
	c.count(1)
}

func lastOutputLine(nd *node) string {
	output := strings.TrimSpace(nd.Output())
	return output[strings.LastIndex(output, "\n")+1:]
}
