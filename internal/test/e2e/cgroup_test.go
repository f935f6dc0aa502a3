//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// cgroupParent returns the directory in which a test can create memory cgroups, and the settings
// that limit such a cgroup to the given bytes without swap.
func cgroupParent(bytes int) (dir string, limit, swap cgroupSetting, err error) {
	const mount = "/sys/fs/cgroup"
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", limit, swap, err
	}
	if m := regexp.MustCompile(`(?m)^\d+:memory:(.*)$`).FindSubmatch(own); m != nil {
		dir = filepath.Join(mount, "memory", string(m[1]))
		return dir, cgroupSetting{"memory.limit_in_bytes", bytes}, cgroupSetting{"memory.swappiness", 0}, nil
	}
	// In version 2, a cgroup that has processes cannot limit its children.
	group := strings.TrimSpace(strings.TrimPrefix(string(own), "0::"))
	for dir = filepath.Join(mount, group); strings.HasPrefix(dir, mount); dir = filepath.Dir(dir) {
		enabled, err := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control"))
		if err == nil && strings.Contains(string(enabled), "memory") {
			return dir, cgroupSetting{"memory.max", bytes}, cgroupSetting{"memory.swap.max", 0}, nil
		}
	}
	return "", limit, swap, errors.New("no cgroup enables the memory controller for its children")
}

type cgroupSetting struct {
	file  string
	value int
}

func (s cgroupSetting) write(dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, s.file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(f, s.value)
	return errors.Join(err, f.Close())
}

// limitMemory makes a node start in a new cgroup, or skips the test.
func limitMemory(t *testing.T, nd *node, bytes int) {
	t.Helper()
	dir, limit, swap, err := cgroupParent(bytes)
	if err == nil {
		dir, err = os.MkdirTemp(dir, "coordd-test-")
	}
	if err != nil {
		fmt.Printf("SKIPPED: %s requires root and memory cgroups: %v\n", t.Name(), err) // .ci/run reads this line
		t.SkipNow()
	}
	t.Cleanup(func() {
		nd.kill()
		testenv.Must(t, testenv.Poll("the removal of "+dir, func() error { return os.Remove(dir) }))
	})
	testenv.Must(t, limit.write(dir))
	if err := swap.write(dir); !errors.Is(err, fs.ErrNotExist) { // the kernel may lack swap
		testenv.Must(t, err)
	}
	nd.wrap = []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, dir}
}
