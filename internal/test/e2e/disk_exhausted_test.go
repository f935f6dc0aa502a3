//go:build disk

package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
)

// diskResource is what another program can exhaust.
type diskResource string

const (
	diskBytes  diskResource = "bytes"
	diskInodes diskResource = "inodes"
)

var diskResources = []diskResource{diskBytes, diskInodes}

// exhaustedFor exceeds the delays of a node's background work, of which the longest is one second.
const exhaustedFor = 2 * time.Second

// exhaust uses all of a resource, until release.
func (d *disk) exhaust(resource diskResource) error {
	dir := filepath.Join(d.mount, "filler")
	err := os.Mkdir(dir, 0o700)
	if err != nil {
		return err
	}
	if resource == diskBytes {
		return exhaustBytes(dir)
	}
	for i := 0; err == nil; i++ {
		err = os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600)
	}
	if errors.Is(err, unix.ENOSPC) {
		return nil
	}
	return err
}

func exhaustBytes(dir string) error {
	// Unwritten data reserves more space than it needs, and the surplus would return later.
	if err := system("sync", "--file-system", dir); err != nil {
		return err
	}
	path, err := fillUp(dir, 1)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_SYNC, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	for page := make([]byte, pageBytes); err == nil; {
		_, err = f.Write(page)
	}
	if errors.Is(err, unix.ENOSPC) {
		return nil
	}
	return err
}

// release ends exhaust. XFS frees a deleted file in the background, and a freeze waits for that.
func (d *disk) release() error {
	return errors.Join(os.RemoveAll(filepath.Join(d.mount, "filler")), d.freeze(), d.thaw())
}

// testExhausted exhausts a disk that all three nodes share, so that no peer can repair a loss.
func testExhausted(t *testing.T) {
	source := newLongLogCluster(t, 3)
	source.startIntact()
	source.appendLarge(20)
	source.wrapWAL()
	source.stop()
	// Each stop adds a table. With two tables, release 0.5.0 ran a table compaction within a second of
	// the start, which deleted both if it could not create its output.
	source.startIntact()
	source.stop()
	saved := source.save()

	for _, resource := range diskResources {
		for _, moment := range []struct {
			name    string
			exhaust func(*longLogCluster, diskResource)
		}{{"running", exhaustWhileRunning}, {"start", exhaustBeforeStart}, {"first second", exhaustAfterStart}} {
			t.Run(string(resource)+"/"+moment.name, func(t *testing.T) {
				c := saved.copyToDisk(t)
				moment.exhaust(c, resource)
				testenv.Must(t, c.disk.release())
				c.startIntact()
				c.stop()
				c.checkLogs()
				c.startIntact()
			})
		}
	}
}

func exhaustWhileRunning(c *longLogCluster, resource diskResource) {
	c.startIntact()
	stop := c.keepCounting()
	defer stop()
	testenv.Must(c.t, c.disk.exhaust(resource))
	testenv.Eventually(c.t, "a node to report the full disk or exit", func() bool {
		for _, nd := range c.Members {
			if nd.PID() == 0 || strings.Contains(nd.Output(), "disk is full") {
				return true
			}
		}
		return false
	})
	c.endure(resource)
}

func exhaustBeforeStart(c *longLogCluster, resource diskResource) {
	testenv.Must(c.t, c.disk.exhaust(resource))
	for _, nd := range c.Members {
		c.launchUntilResponsive(nd)
		if nd.PID() != 0 {
			continue
		}
		if resource == diskBytes {
			c.t.Errorf("%s exited with %q, want a start in the space of its ballast file", nd.Name, lastOutputLine(nd))
		}
		if err := checkRejection(nd, nd.Output()); err != nil {
			c.t.Errorf("start of %s without free %s: %v", nd.Name, resource, err)
		}
	}
	pause(c.t.Context(), exhaustedFor)
}

// exhaustAfterStart pauses each node once it has opened its log, so that a busy machine does not miss
// the first second.
func exhaustAfterStart(c *longLogCluster, resource diskResource) {
	for _, nd := range c.Members {
		c.launchUntilResponsive(nd)
		testenv.Must(c.t, nd.Pause())
	}
	testenv.Must(c.t, c.disk.exhaust(resource))
	for _, nd := range c.Members {
		testenv.Must(c.t, nd.Resume())
	}
	c.endure(resource)
}

func (c *longLogCluster) launchUntilResponsive(nd *node) {
	c.t.Helper()
	testenv.Must(c.t, nd.Launch())
	testenv.Eventually(c.t, nd.Name+" to respond or exit", func() bool {
		_, err := queryStatus(nd)
		return err == nil || nd.PID() == 0
	})
}

// endure checks that the nodes keep running on the exhausted disk.
func (c *longLogCluster) endure(resource diskResource) {
	c.t.Helper()
	pause(c.t.Context(), exhaustedFor)
	for _, nd := range c.Members {
		if nd.PID() == 0 && !lostMappedWrite(nd, resource) {
			c.t.Errorf("%s exited without free %s: %q, want a running node", nd.Name, resource, lastOutputLine(nd))
		}
	}
}

// lostMappedWrite reports the crash that docs/embedding.md describes: the last free bytes disappeared
// during a write to a memory-mapped file.
func lostMappedWrite(nd *node, resource diskResource) bool {
	return resource == diskBytes && strings.Contains(nd.Output(), "SIGBUS")
}
