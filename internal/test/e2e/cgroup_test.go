//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// cgroupParent returns the directory in which a test can create cgroups with a controller.
func cgroupParent(controller string) (dir string, version int, err error) {
	const mount = "/sys/fs/cgroup"
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", 0, err
	}
	if m := regexp.MustCompile(`(?m)^\d+:(?:\w+,)*` + controller + `(?:,\w+)*:(.*)$`).FindSubmatch(own); m != nil {
		return filepath.Join(mount, controller, string(m[1])), 1, nil
	}
	// In version 2, a cgroup that has processes cannot limit its children.
	group := strings.TrimSpace(strings.TrimPrefix(string(own), "0::"))
	for dir = filepath.Join(mount, group); strings.HasPrefix(dir, mount); dir = filepath.Dir(dir) {
		enabled, err := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control"))
		if err == nil && slices.Contains(strings.Fields(string(enabled)), controller) {
			return dir, 2, nil
		}
	}
	return "", 0, fmt.Errorf("no cgroup enables the %s controller for its children", controller)
}

// cgroup is a control group that contains one node.
type cgroup struct {
	dir     string
	version int
}

// newCgroup makes a node start in a new cgroup, or skips the test.
func newCgroup(t *testing.T, nd *node, controller string) cgroup {
	t.Helper()
	dir, version, err := cgroupParent(controller)
	if err == nil {
		dir, err = os.MkdirTemp(dir, "coordd-test-")
	}
	if err != nil {
		skipWithoutCgroups(t, controller, err)
	}
	t.Cleanup(func() {
		nd.Kill()
		testenv.Must(t, testenv.Poll("the removal of "+dir, func() error { return os.Remove(dir) }))
	})
	nd.Wrapper = append(nd.Wrapper, "sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir)
	return cgroup{dir, version}
}

func skipWithoutCgroups(t *testing.T, controller string, err error) {
	fmt.Printf("SKIPPED: %s requires root and %s cgroups: %v\n", t.Name(), controller, err) // .ci/run reads this line
	t.SkipNow()
}

func (g cgroup) write(file string, value any) error {
	f, err := os.OpenFile(filepath.Join(g.dir, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(f, value)
	return errors.Join(err, f.Close())
}

// limitMemory makes a node start in a new cgroup without swap, or skips the test.
func limitMemory(t *testing.T, nd *node, bytes int) cgroup {
	t.Helper()
	g := newCgroup(t, nd, "memory")
	limit, swap := "memory.max", "memory.swap.max"
	if g.version == 1 {
		limit, swap = "memory.limit_in_bytes", "memory.swappiness"
	}
	testenv.Must(t, g.write(limit, bytes))
	if err := g.write(swap, 0); !errors.Is(err, fs.ErrNotExist) { // the kernel may lack swap
		testenv.Must(t, err)
	}
	return g
}

// limitMemoryAndPrepareCPU is like limitMemory, and returns the cgroup for limitCPU.
func limitMemoryAndPrepareCPU(t *testing.T, nd *node, bytes int) cgroup {
	t.Helper()
	g := limitMemory(t, nd, bytes)
	if g.version == 1 { // each controller has its own hierarchy
		g = newCgroup(t, nd, "cpu")
	}
	if err := g.limitCPU(0); err != nil {
		skipWithoutCgroups(t, "cpu", err)
	}
	return g
}

// cpuPeriod is the default period of a CPU limit, in the kernel and in Kubernetes.
const cpuPeriod = 100 * time.Millisecond

// limitCPU sets a hard limit, or lifts the limit if millicores is 0.
func (g cgroup) limitCPU(millicores int) error {
	file, unlimited := "cpu.max", "max"
	if g.version == 1 {
		file, unlimited = "cpu.cfs_quota_us", "-1"
	}
	if millicores == 0 {
		return g.write(file, unlimited)
	}
	return g.write(file, cpuPeriod.Microseconds()*int64(millicores)/1000)
}
