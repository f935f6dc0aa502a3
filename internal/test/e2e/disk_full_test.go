//go:build disk

package e2e

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// checkReadsContinue checks that the other nodes make progress, and that a client connected to a
// node that cannot write can read their acknowledged writes.
func (d *drill) checkReadsContinue(nd *node) {
	d.t.Helper()
	d.waitFor(100)
	if _, err := queryStatus(nd); err != nil {
		d.t.Errorf("%s does not respond: %v", nd.Name, err)
	}
	var reply json.RawMessage
	clusterOf(d.t, nd.Profile, d.bin, nd).request("coord.v1.default.id.get.e2e-ids", "{}", &reply)
}

// testFullDisk fills the leader's disk, first with an unrelated file and then with its own log.
// Each time, the leader must transfer leadership, report the cause, keep serving reads and rejoin
// when space is available.
func testFullDisk(t *testing.T) {
	d := newDrill(t, smallDiskMiB, 1200, 1200)
	d.load(8)
	small, disk := d.Members[0], d.disks[0]

	d.lead(small)
	file, err := fillUp(disk.mount, 12)
	if err != nil {
		t.Fatal(err)
	}
	d.checkLeaderTransferred(small, "foreign file")
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	d.checkCanLead(small)

	// Leave enough space that the log itself fills the disk.
	if file, err = fillUp(disk.mount, 30); err != nil {
		t.Fatal(err)
	}
	d.lead(small)
	testenv.Eventually(t, "the log to fill the disk", func() bool {
		return strings.Count(small.Output(), "disk is full") > 1
	})
	d.checkLeaderTransferred(small, "log")
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	d.checkCanLead(small)

	// Start on a full disk: the node must release its ballast file and serve.
	if file, err = fillUp(disk.mount, 1); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, small.Name+" to report the full disk", func() bool { return strings.Count(small.Output(), "disk is full") > 2 })
	small.Kill()
	testenv.Must(t, small.Launch())
	testenv.Eventually(t, small.Name+" to start or exit on the full disk", func() bool {
		_, err := queryStatus(small)
		return small.PID() == 0 || err == nil
	})
	if small.PID() == 0 {
		if err := checkRejection(small, small.Output()); err != nil {
			_, stack, _ := strings.Cut(small.Output(), "[running]:")
			t.Errorf("%v\n%s", err, stack[:min(len(stack), 3000)])
		}
		t.Logf("start with 1 MiB free: %s", finalOutput(&startResult{outcome: rejectedStart, message: small.Output()}))
	} else {
		d.checkReadsContinue(small)
		t.Log("start with 1 MiB free: the node responds and serves reads")
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if small.PID() == 0 {
		testenv.Must(t, small.Launch())
	}
	d.waitReady(small)
	if err := checkTrace(small.Output()); err != nil {
		t.Error(err)
	}
	d.end()
}

// checkLeaderTransferred checks the behavior of a leader with a full disk.
func (d *drill) checkLeaderTransferred(nd *node, by string) {
	d.t.Helper()
	began := time.Now()
	d.waitLeader(nd)
	handed := time.Since(began)
	d.checkReadsContinue(nd)
	if code, body := nd.Get("/readyz?verbose"); code == 200 || !strings.Contains(body, "writes are rejected") && !strings.Contains(body, "waiting for disk space") {
		d.t.Errorf("readiness of %s with a full disk: %d %s", nd.Name, code, body)
	}
	output := nd.Output()
	for _, never := range []string{"disk stalled", "coordd: data directory"} {
		if strings.Contains(output, never) {
			d.t.Errorf("%s logged %q with a full disk", nd.Name, never)
		}
	}
	if err := checkTrace(output); err != nil {
		d.t.Error(err)
	}
	d.t.Logf("leader's disk filled by a %s: new leader after %v", by, handed.Round(time.Millisecond))
}

// checkCanLead checks that a node can lead again once it has disk space.
func (d *drill) checkCanLead(nd *node) {
	d.t.Helper()
	began := time.Now()
	d.waitReady(nd)
	d.t.Logf("%s is ready %v after space was freed", nd.Name, time.Since(began).Round(time.Millisecond))
	d.lead(nd)
	d.waitFor(50)
}
