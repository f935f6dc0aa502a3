//go:build disk

package e2e

import (
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// testStalls stalls the leader's disk in two ways. Blocking the underlying device makes fsync hang.
// Freezing the file system also blocks writes to memory-mapped files.
func testStalls(t *testing.T) {
	outer := newDisk(t, t.TempDir(), "device", 2400)
	dir := filepath.Dir(outer.image)
	d := drillOn(t, newDisk(t, outer.mount, "disk1", 1200), newDisk(t, dir, "disk2", 1200), newDisk(t, dir, "disk3", 1200))
	d.load(8)
	for _, frozen := range []struct {
		what string
		disk *disk
	}{{"device", outer}, {"file system", d.disks[0]}} {
		d.stall(d.Members[0], frozen.disk, frozen.what)
	}
	d.end()
}

// stall freezes the leader's disk and checks that the cluster continues without the node and that
// the node recovers.
func (d *drill) stall(nd *node, frozen *disk, what string) {
	d.t.Helper()
	d.lead(nd)
	d.waitFor(50)
	if err := frozen.freeze(); err != nil {
		d.t.Fatal(err)
	}
	thaw := sync.OnceFunc(func() {
		if err := frozen.thaw(); err != nil {
			d.t.Error(err)
		}
	})
	defer thaw()
	began := time.Now()
	d.waitLeader(nd)
	took := time.Since(began)
	d.waitFor(100)
	stalled := func() bool { return strings.Contains(nd.Output(), "disk stalled") }
	if what == "device" { // an unrelated election may have happened first
		testenv.Eventually(d.t, nd.Name+" to report its stalled device", stalled)
	}
	_, err := queryStatus(nd)
	noticed := stalled()
	thaw()
	back := time.Now()
	d.waitReady(nd)
	d.t.Logf("froze the %s of the leader's disk: new leader after %v; stall detected: %v; responsive while frozen: %v; ready %v after the thaw",
		what, took.Round(time.Millisecond), noticed, err == nil, time.Since(back).Round(time.Millisecond))
	if err := checkTrace(nd.Output()); err != nil {
		d.t.Error(err)
	}
	if what == "device" && err != nil {
		d.t.Error("the leader must respond while its device is stalled")
	}
}
