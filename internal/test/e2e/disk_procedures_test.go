//go:build disk

package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/released"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A step is an operation of fileOperations, and a pattern for badger/ or a file in it. A fault
// precedes its step, and thereby follows the previous one.
var (
	flushSteps = []string{
		"create *.sst", "resize *.sst", "sync *.sst", "write MANIFEST", "sync MANIFEST", "resize *.mem", "delete *.mem",
	}
	closeSteps        = []string{"sync *.vlog", "resize *.vlog", "sync badger"}
	deleteTablesSteps = []string{
		"create MANIFEST.new", "write MANIFEST.new", "sync MANIFEST.new", "rename MANIFEST.new", "sync badger",
		"delete *.sst", "delete *.sst",
	}
	deleteValuesSteps = []string{"delete *.vlog", "delete *.vlog"}
	openSteps         = []string{"create *.mem", "resize *.mem", "sync badger", "create *.vlog", "resize *.vlog", "sync badger"}
	mergeSteps        = []string{"create *.sst.new", "write *.sst.new", "sync *.sst.new", "rename *.sst.new", "sync badger"}
)

// fileProcedure is a series of changes to the files of a single node.
type fileProcedure struct {
	name  string
	from  longLog
	steps []string
	only  string // if set, only the steps with this prefix receive a fault
	stops bool   // the procedure is part of a shutdown
	// trigger makes a ready node begin. If trigger is nil, the procedure is part of the start.
	trigger func(*longLogCluster) (stop func())
}

// rollbackReleases returns the releases that open an upgraded directory in place, oldest first.
func rollbackReleases() []released.Release { return released.Since("0.2.0") }

// prepareReclaim writes a log whose next compaction makes tables and value log files obsolete. The
// upgrade from the oldest release is unfinished, so every release can serve that log.
func prepareReclaim(t *testing.T) fileProcedure {
	c := newLongLogCluster(t, 1)
	releases := rollbackReleases()
	c.use(releases[0].Binary(t))
	c.startIntact()
	c.stop()

	for _, binary := range []string{releases[len(releases)-1].Binary(t), buildBinary(t)} {
		c.use(binary)
		c.startIntact()
		c.appendLarge(100)
		c.stop()
	}
	c.obsolete = append(c.badgerFiles("*.sst"), c.badgerFiles("*.vlog")...)

	c.startIntact()
	c.count(retainedEntries - walBlocks)
	c.appendLarge(20)
	c.wrapWAL()
	c.stop()
	return fileProcedure{
		name:    "reclaim",
		from:    c.save(),
		steps:   slices.Concat(flushSteps, closeSteps, deleteTablesSteps, deleteValuesSteps, openSteps),
		trigger: compactUnderLoad,
	}
}

func compactUnderLoad(c *longLogCluster) (stop func()) {
	c.appendLarge(2)
	stopCounting := c.keepCounting()
	// The fault may precede the command's response.
	command := testenv.Start(c.t, exec.Command(c.bin, "snapshot", "compact", "--nats-url", c.NATSURLs(), "--timeout", "60s"))
	return func() {
		command.Kill()
		stopCounting()
	}
}

// prepareMerge restarts a node until its next start merges the small tables.
func prepareMerge(t *testing.T) fileProcedure {
	const smallTables = 32
	c := newLongLogCluster(t, 1)
	c.use(rollbackReleases()[0].Binary(t))
	for range smallTables - 1 {
		c.startIntact()
		c.stop()
		c.use(buildBinary(t))
	}
	c.obsolete = c.badgerFiles("*.sst")
	c.startIntact()
	c.wrapWAL()
	c.stop()
	c.startIntact()
	c.stop()
	return fileProcedure{name: "merge", from: c.save(), steps: slices.Concat(mergeSteps, deleteTablesSteps, openSteps[:1])}
}

// prepareFlushes returns the flushes outside of reclaiming.
func prepareFlushes(t *testing.T) []fileProcedure {
	c := newLongLogCluster(t, 1)
	c.startIntact()
	c.wrapWAL()
	c.Members[0].Kill() // the memtable has the only copy of the first entries
	saved := c.save()
	terminate := func(c *longLogCluster) func() {
		c.count(10)
		testenv.Must(c.t, c.Members[0].Signal(syscall.SIGTERM))
		return func() {}
	}

	clean := saved.copyToDisk(t)
	clean.startIntact()
	clean.stop()
	flushed := clean.save()
	return []fileProcedure{
		{name: "flush at start", from: saved, steps: flushSteps},
		{name: "flush at stop", from: flushed, steps: flushSteps, stops: true, trigger: terminate},
		// Filling the memtable is slow, so only the step after which Badger deletes the table fails.
		{name: "flush under load", from: flushed, steps: flushSteps, only: "sync MANIFEST", trigger: fillMemtable},
	}
}

// fillMemtable appends entries until the node exits. The timeout applies to each entry.
func fillMemtable(c *longLogCluster) (stop func()) {
	const enoughEntries = 100_000
	nd := c.Members[0]
	nc, err := connectOperator(c.Profile, c.NATSURLs())
	testenv.Must(c.t, err)
	for i := 0; i < enoughEntries && nd.PID() != 0; i++ {
		testenv.Eventually(c.t, "a number or the node's exit", func() bool {
			return nd.PID() == 0 || c.countOnce(c.t.Context(), nc) == nil
		})
	}
	return nc.Close
}

// forEachStep runs a subtest for each step until one fails. Each unreachable step would wait for
// the timeout.
func (p fileProcedure) forEachStep(t *testing.T, test func(t *testing.T, step int)) {
	for i, step := range p.steps {
		if !strings.HasPrefix(step, p.only) {
			continue
		}
		name := fmt.Sprintf("%s/%02d %s", p.name, i+1, strings.ReplaceAll(step, "*.", ""))
		if passed := t.Run(name, func(t *testing.T) { test(t, i) }); !passed {
			return
		}
	}
}

// runUntil starts the node, and calls fault before the given step. The node must pass all earlier
// steps in order. The step fails with the result of fault, unless that is 0.
func (p fileProcedure) runUntil(c *longLogCluster, step int, fault func() unix.Errno) {
	c.t.Helper()
	nd := c.Members[0]
	var mu sync.Mutex
	var seen []string
	remaining := p.steps[:step+1]
	launchIntercepted(c.t, nd, func(operation, path string) unix.Errno {
		mu.Lock()
		defer mu.Unlock()
		if len(remaining) == 0 || !strings.HasPrefix(path, c.badgerDir()) {
			return 0
		}
		call := operation + " " + filepath.Base(path)
		seen = append(seen, call)
		if matches, _ := filepath.Match(remaining[0], call); matches {
			remaining = remaining[1:]
		}
		if len(remaining) > 0 {
			return 0
		}
		return fault()
	})
	if p.trigger != nil {
		c.waitReady(nd)
		stop := p.trigger(c)
		defer stop()
	}
	testenv.Must(c.t, testenv.Poll("the step "+p.steps[step], func() error {
		mu.Lock()
		defer mu.Unlock()
		if len(remaining) > 0 {
			return fmt.Errorf("the node last called %q, want %q next", seen[max(0, len(seen)-40):], remaining[0])
		}
		return nil
	}))
}

func (c *longLogCluster) badgerDir() string { return filepath.Join(c.Members[0].DataDir, "badger") }

// badgerFiles returns the names that match pattern.
func (c *longLogCluster) badgerFiles(pattern string) []string {
	names, _ := fs.Glob(os.DirFS(c.badgerDir()), pattern) // fails only for a malformed pattern
	return names
}

// waitReclaimed waits until the node has deleted the obsolete and the temporary files.
func (c *longLogCluster) waitReclaimed() {
	c.t.Helper()
	testenv.Must(c.t, testenv.Poll("the node to reclaim space", func() error {
		names := c.badgerFiles("*")
		for _, name := range names {
			if slices.Contains(c.obsolete, name) || filepath.Ext(name) == ".new" {
				return fmt.Errorf("badger/ has the files %v, want %s deleted", names, name)
			}
		}
		return nil
	}))
}
