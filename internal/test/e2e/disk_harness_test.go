//go:build disk

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/e2e/models"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// ttl is the clients' session TTL. It outlasts every fault here, even on a busy host.
const ttl = 3 * time.Minute

// drill is a three-node cluster under load, with a separate disk per node for fault injection.
type drill struct {
	*workload
	disks []*disk

	stopLoad func()
	release  func()
	outcomes map[string]int // number of starts, by outcome
}

func newDrill(t *testing.T, mib ...int64) *drill {
	t.Helper()
	var disks []*disk
	dir := t.TempDir()
	for i, size := range mib {
		disks = append(disks, newDisk(t, dir, fmt.Sprintf("disk%d", i+1), size))
	}
	return drillOn(t, disks...)
}

// drillOn starts a cluster on disks.
func drillOn(t *testing.T, disks ...*disk) *drill {
	t.Helper()
	var dirs []string
	for _, disk := range disks {
		dirs = append(dirs, filepath.Join(disk.mount, "data"))
	}
	c := clusterIn(t, testenv.Plain(), buildBinary(t), dirs...)
	// Double the default, so that a busy host does not cause elections in a test about disks.
	c.Configure("--election-timeout-min", "300ms")
	c.start(c.Members...)
	d := &drill{workload: newWorkload(c, 24), disks: disks, outcomes: map[string]int{}}
	d.payload = strings.Repeat("payload ", 500)
	d.options = []client.Option{client.WithTTL(ttl)}
	d.release = d.holdThrough(1, 1)
	return d
}

// load starts clients with a new history.
func (d *drill) load(clients int) {
	d.rename()
	d.hist = d.history(models.Lock())
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { d.run(ctx, clients) })
	d.stopLoad = func() { cancel(); wg.Wait() }
	d.t.Cleanup(d.stopLoad)
}

// settle stops the load and checks that all acknowledged results hold with each node as leader.
func (d *drill) settle() {
	d.t.Helper()
	d.waitReady(d.Members...)
	d.stopLoad()
	d.check()
	for _, nd := range d.Members {
		d.lead(nd)
		d.nothingLost()
	}
}

// end settles and releases the lock that was held throughout the test.
func (d *drill) end() {
	d.t.Helper()
	d.settle()
	d.release()
	d.t.Logf("starts after a fault: %v", d.outcomes)
}

// Outcomes of starting a node after a fault.
const (
	intact        = "whole"      // all acknowledged data is present
	recovered     = "recovering" // the node detected a loss and recovered from its peers
	rejectedStart = "refused"    // the node reported the problem and the remedy
)

// startResult is the outcome of a start.
type startResult struct {
	outcome string
	message string // error message of a rejected start
	elapsed time.Duration
}

// classifyStart waits until a node serves, exits or is rejected by its peers. It returns an error
// for any other outcome or for an inadequate error message.
func (d *drill) classifyStart(nd *node, began time.Time) (v startResult, err error) {
	testenv.Eventually(d.t, nd.Name+" to serve, exit or be rejected", func() bool {
		code, body := nd.Get("/readyz?verbose")
		output := nd.Output()
		v.elapsed = time.Since(began)
		switch {
		case nd.PID() == 0:
			v.outcome, v.message, err = rejectedStart, output, checkRejection(nd, output)
		case code == http.StatusOK:
			v.outcome, err = intact, checkTrace(output)
			if logLoss.MatchString(output) {
				v.outcome = recovered
			}
		case (strings.Contains(body, "rejected by") || strings.Contains(body, "earlier data directory")) && strings.Contains(body+output, "member replace"):
			v.outcome, v.message, err = rejectedStart, body, checkTrace(output)
		default:
			return false
		}
		return true
	})
	d.outcomes[v.outcome]++
	return v, err
}

// trace matches the output of a crashing Go program.
var trace = regexp.MustCompile(`(?m)^panic:|^goroutine \d+|SIGSEGV|SIGBUS|^fatal error:|unexpected fault address`)

func checkTrace(output string) error {
	if found := trace.FindString(output); found != "" {
		return fmt.Errorf("a crash instead of an error (%q)", found)
	}
	return nil
}

// advice matches the remedies that a startup error can suggest.
var advice = regexp.MustCompile("coordd member (replace|recover)|put (the file|it back)|stop that process|" +
	"(different|separate) --data-dir|free (up|disk) space|then restart|chown|chmod|dmesg")

// checkRejection checks a failed start: the exit code must be 1, and the last line must name the
// location, the cause and a remedy, with no stack trace.
func checkRejection(nd *node, output string) error {
	if err := checkTrace(output); err != nil {
		return err
	}
	code := nd.Process().ExitCode()
	lines := strings.Split(strings.TrimSpace(output), "\n")
	last := lines[len(lines)-1]
	switch {
	case code != 1:
		return fmt.Errorf("exit code %d, want 1; last line: %s", code, last)
	case !strings.HasPrefix(last, "coordd: "):
		return fmt.Errorf("the last line is not an error: %s", last)
	case !strings.Contains(last, nd.DataDir):
		return fmt.Errorf("error does not name the data directory: %s", last)
	case !advice.MatchString(last):
		return fmt.Errorf("error does not suggest a remedy: %s", last)
	}
	return nil
}

// replace follows the suggested remedy: it discards the directory and replaces the member with an
// empty node.
func (d *drill) replace(nd *node) {
	d.t.Helper()
	nd.Kill()
	d.join(nd, true)
}

// keep copies a directory and the nodes' logs to the evidence directory.
func (d *drill) keep(name, dir string) {
	root := os.Getenv("COORDD_EVIDENCE")
	if root == "" {
		d.t.Log("no evidence is kept: COORDD_EVIDENCE is not set")
		return
	}
	to := filepath.Join(root, name)
	if err := os.MkdirAll(to, 0o755); err != nil {
		d.t.Error(err)
		return
	}
	args := []string{"-a", "--sparse=always", dir}
	for _, nd := range d.Members {
		args = append(args, nd.Log)
	}
	if err := system("cp", append(args, to)...); err != nil {
		d.t.Error(err)
	}
	d.t.Logf("evidence: %s", to)
}
