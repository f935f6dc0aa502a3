//go:build disk

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/released"
	"github.com/coordd/coordd/internal/test/testenv"
)

// testSteps injects a fault at each step of the procedures that replace or delete Badger's files. The
// cluster has one node, so no peer can repair a loss.
func testSteps(t *testing.T) {
	reclaim := prepareReclaim(t)
	reclaiming := []fileProcedure{reclaim, prepareMerge(t)}
	t.Run("PowerCut", func(t *testing.T) {
		for _, p := range reclaiming {
			p.testPowerCuts(t)
		}
	})
	t.Run("IOError", func(t *testing.T) {
		for _, p := range slices.Concat(reclaiming, prepareFlushes(t)) {
			p.forEachStep(t, p.testIOError)
		}
	})
	for _, resource := range diskResources {
		t.Run("No "+string(resource), func(t *testing.T) {
			for _, p := range reclaiming {
				p.only = "create"
				p.forEachStep(t, func(t *testing.T, step int) { p.testExhaustion(t, step, resource) })
			}
		})
	}
	t.Run("MountPoint", func(t *testing.T) { reclaim.testOtherDisk(t, bindMount) })
	t.Run("SymbolicLink", func(t *testing.T) {
		reclaim.testOtherDisk(t, func(t *testing.T, target, path string) { testenv.Must(t, os.Symlink(target, path)) })
	})
}

// testPowerCuts rolls back to the latest release after each cut. The older releases take turns.
func (p fileProcedure) testPowerCuts(t *testing.T) {
	releases := rollbackReleases()
	latest := len(releases) - 1
	cuts, reverting := 0, 0
	p.forEachStep(t, func(t *testing.T, step int) {
		for i, mode := range cutModes {
			t.Run("keep "+string(mode), func(t *testing.T) {
				c := p.from.copyToDisk(t)
				if p.cutPower(c, step, mode) {
					reverting++
				}
				cuts++
				testenv.Must(t, c.disk.down())
				c.checkRollback(releases[latest])
				c.checkRollback(releases[(step+i)%latest])
				testenv.Must(t, c.disk.up())
				c.checkResumes()
			})
		}
	})
	t.Logf("%s: %d of %d cuts reverted a change to the directory", p.name, reverting, cuts)
	if cuts == len(p.steps)*len(cutModes) && reverting == 0 {
		t.Errorf("%s: every step was durable, want some that a cut reverts", p.name)
	}
}

// cutPower cuts the power before a step, and reports whether that reverted a change to the directory.
func (p fileProcedure) cutPower(c *longLogCluster, step int, mode cutMode) (reverted bool) {
	c.t.Helper()
	const dataFiles = "*.*" // excludes the lock file
	var before []string
	var err error
	p.runUntil(c, step, func() unix.Errno {
		c.Members[0].Kill()
		before = c.badgerFiles(dataFiles)
		err = c.disk.cutKeeping(mode)
		return 0
	})
	testenv.Must(c.t, err)
	testenv.Must(c.t, c.disk.down())
	testenv.Must(c.t, c.disk.up())
	after := c.badgerFiles(dataFiles)
	reverted = !slices.Equal(after, before)
	if reverted && mode != keepNothing {
		c.t.Fatalf("a cut that keeps %s left the files %v, want %v", mode, after, before)
	}
	return reverted
}

// checkRollback runs a release in place on a clone of the unmounted disk, so that each binary is the
// first to open the result of the fault.
func (c *longLogCluster) checkRollback(r released.Release) {
	c.t.Run(r.Version, func(t *testing.T) {
		old := c.clusterIn(t, c.disk.clone(t).mount)
		old.use(r.Binary(t))
		old.startIntact()
		old.stop()
		old.checkLogs()
	})
}

// checkResumes checks that the node starts intact and completes the procedure. Another power cut then
// shows whether the start relied on data that the fault had left unsynced.
func (c *longLogCluster) checkResumes() {
	c.t.Helper()
	c.startIntact()
	c.waitReclaimed()
	c.count(1)
	c.Members[0].Kill()
	testenv.Must(c.t, c.disk.cut())
	testenv.Must(c.t, c.disk.down())
	testenv.Must(c.t, c.disk.up())
	c.checkLogs()
}

// testIOError makes one step fail. The node must exit with that error. It only logs the error if it
// is already stopping, or if it failed to delete a memtable that it had flushed.
func (p fileProcedure) testIOError(t *testing.T, step int) {
	c := p.from.copyToDisk(t)
	nd := c.Members[0]
	p.runUntil(c, step, func() unix.Errno { return unix.EIO })
	testenv.Eventually(t, "the node to log the I/O error", func() bool { return strings.Contains(nd.Output(), unix.EIO.Error()) })
	switch {
	case p.stops:
		if err := nd.Process().Wait(); err != nil {
			t.Errorf("the stop ended with %v, want exit code 0", err)
		}
	case slices.Contains(p.steps[step:min(step+2, len(p.steps))], "delete *.mem"): // Badger resizes the file first
		nd.Kill()
	default:
		testenv.Eventually(t, "the node to exit after the I/O error", func() bool { return nd.PID() == 0 })
		if err := checkSyncError(nd); err != nil {
			t.Error(err)
		}
	}
	c.checkResumes()
}

// testExhaustion exhausts the disk after the node has checked the free space. The node may exit.
func (p fileProcedure) testExhaustion(t *testing.T, step int, resource diskResource) {
	c := p.from.copyToDisk(t)
	nd := c.Members[0]
	var err error
	p.runUntil(c, step, func() unix.Errno {
		err = c.disk.exhaust(resource)
		return 0
	})
	testenv.Must(t, err)
	select {
	case <-nd.Process().Done():
		if err := checkRejection(nd, nd.Output()); err != nil && !lostMappedWrite(nd, resource) {
			t.Errorf("exit without free %s: %v", resource, err)
		}
	case <-time.After(exhaustedFor):
		nd.Kill()
	}
	testenv.Must(t, c.disk.release())
	c.checkResumes()
}

// testOtherDisk checks that the node reclaims space if attach puts badger/ on another disk.
func (p fileProcedure) testOtherDisk(t *testing.T, attach func(t *testing.T, target, path string)) {
	other := newDisk(t, memoryDir(t), "other", smallDiskMiB)
	c := p.from.copyToDisk(t)
	target := filepath.Join(other.mount, "badger")
	testenv.Must(t, system("mv", c.badgerDir(), target))
	attach(t, target, c.badgerDir())
	defer c.Members[0].Kill()
	c.startIntact()
	stop := p.trigger(c)
	c.waitReclaimed()
	stop()
	c.stop()
	for _, name := range c.obsolete {
		if _, err := os.Stat(filepath.Join(target, name)); !os.IsNotExist(err) {
			t.Errorf("Stat of %s on the other disk returned %v, want a deleted file", name, err)
		}
	}
	c.checkLogs()
	c.startIntact()
}

func bindMount(t *testing.T, target, path string) {
	testenv.Must(t, os.Mkdir(path, 0o700))
	testenv.Must(t, unix.Mount(target, path, "", unix.MS_BIND, ""))
	t.Cleanup(func() { testenv.Must(t, unix.Unmount(path, 0)) })
}
