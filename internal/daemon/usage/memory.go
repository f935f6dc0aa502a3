package usage

import (
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// noLimit is the Go runtime's value for an unset memory limit.
const noLimit = math.MaxInt64

var (
	liveDesc = prometheus.NewDesc("coordd_memory_live_bytes",
		"Heap in use after the last garbage collection, which includes the replicated state.", nil, nil)
	limitDesc = prometheus.NewDesc("coordd_memory_limit_bytes",
		"The lowest of the cgroup memory limits, GOMEMLIMIT and the host's memory; 0 if none is known.", nil, nil)
)

// Memory collects the process's live heap and memory limit. Each scrape reads the limit, because a
// running container can be resized.
type Memory struct{}

// Describe implements prometheus.Collector.
func (Memory) Describe(ch chan<- *prometheus.Desc) {
	ch <- liveDesc
	ch <- limitDesc
}

// Collect implements prometheus.Collector.
func (Memory) Collect(ch chan<- prometheus.Metric) {
	limit := min(CgroupLimit(), hostMemory())
	if !followsCgroup.Load() {
		limit = min(limit, runtimeBytes("/gc/gomemlimit:bytes"))
	}
	if limit == noLimit {
		limit = 0
	}
	ch <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(limit))
	ch <- prometheus.MustNewConstMetric(liveDesc, prometheus.GaugeValue, float64(runtimeBytes("/gc/heap/live:bytes")))
}

// followsCgroup is true if the runtime's limit comes from FollowCgroup, and not from the operator.
var followsCgroup atomic.Bool

// FollowCgroup makes the garbage collector work harder near the cgroup's memory limit, where the
// garbage of a flood would otherwise get the process killed. GOMEMLIMIT takes precedence.
func FollowCgroup() {
	if os.Getenv("GOMEMLIMIT") == "" {
		followsCgroup.Store(true)
		debug.SetMemoryLimit(softLimit(CgroupLimit()))
	}
}

// softLimit leaves a quarter for the program's code, socket buffers and the files of the log.
func softLimit(hard uint64) int64 {
	if hard >= noLimit/2 { // version 1 reports "unlimited" as a huge number
		return noLimit
	}
	return int64(hard - hard/4)
}

// CgroupLimit returns the memory limit of the process's cgroups, or a huge number if there is none.
func CgroupLimit() uint64 { return cgroupLimit(os.DirFS("/")) }

func runtimeBytes(name string) uint64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// cgroupLimit returns the lowest memory limit of the process's cgroup and its visible ancestors.
func cgroupLimit(root fs.FS) uint64 {
	limit := uint64(noLimit)
	for line := range strings.SplitSeq(readOptional(root, "proc/self/cgroup"), "\n") {
		_, rest, _ := strings.Cut(line, ":")
		switch controllers, group, ok := strings.Cut(rest, ":"); {
		case !ok:
		case controllers == "": // version 2, which throttles a process above memory.high
			limit = min(limit, lowestLimit(root, "sys/fs/cgroup", group, "memory.max"))
			limit = min(limit, lowestLimit(root, "sys/fs/cgroup", group, "memory.high"))
		case slices.Contains(strings.Split(controllers, ","), "memory"):
			limit = min(limit, lowestLimit(root, "sys/fs/cgroup/memory", group, "memory.limit_in_bytes"))
		}
	}
	return limit
}

// lowestLimit reads a file in each directory from group up to mount. A container may see its own
// cgroup at mount, although group is the path on the host.
func lowestLimit(root fs.FS, mount, group, file string) uint64 {
	limit := uint64(noLimit)
	for dir := path.Join(mount, group); strings.HasPrefix(dir, mount); dir = path.Dir(dir) {
		// An unlimited cgroup has the value "max".
		if n, err := strconv.ParseUint(readOptional(root, path.Join(dir, file)), 10, 64); err == nil {
			limit = min(limit, n)
		}
	}
	return limit
}

// readOptional returns "" for a file that this system lacks or hides.
func readOptional(root fs.FS, name string) string {
	data, err := fs.ReadFile(root, name)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(data))
}
