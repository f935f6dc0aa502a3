package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// procField returns the first word after "name:" in a /proc file, or "" if there is none.
func procField(path, name string) string {
	b, _ := os.ReadFile(path)
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == name+":" {
			return f[1]
		}
	}
	return ""
}

func procNumber(path, name string) int64 {
	n, _ := strconv.ParseInt(procField(path, name), 10, 64)
	return n
}

func statusKiB(pid int, name string) int64 {
	return procNumber(fmt.Sprintf("/proc/%d/status", pid), name)
}

// writtenBytes returns the bytes that processes have sent to the storage layer, in whole pages.
func writtenBytes(pids map[int]int) (n int64) {
	for _, pid := range pids {
		n += procNumber(fmt.Sprintf("/proc/%d/io", pid), "write_bytes")
	}
	return n
}

// wakeups returns how often the threads of a process have slept.
func wakeups(pid int) (n int64) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // the pattern is valid
	for _, path := range threads {
		n += procNumber(path, "voluntary_ctxt_switches")
	}
	return n
}

// rss returns a process's resident memory in KiB.
func rss(pid int) int64 { return statusKiB(pid, "VmRSS") }

// cpuTime returns a process's user and system time. It reads the clock of clock_getcpuclockid(3),
// because /proc counts in steps of 10 ms.
func cpuTime(pid int) time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(int32(^pid<<3|2), &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}

func nodeCPU(s System) map[int]time.Duration {
	times := map[int]time.Duration{}
	for node, pids := range s.nodePIDs() {
		for _, pid := range pids {
			times[node] += cpuTime(pid)
		}
	}
	return times
}

// largestRSS returns the resident memory of the largest node in KiB.
func largestRSS(s System) (largest int64) {
	for _, pids := range s.nodePIDs() {
		var kib int64
		for _, pid := range pids {
			kib += rss(pid)
		}
		largest = max(largest, kib)
	}
	return largest
}

// cpuByRole returns the CPU time between two calls of nodeCPU: of all nodes, of the leader and of
// an average follower. The last two are zero if the leader is unknown.
func cpuByRole(before, after map[int]time.Duration, leader int) (all, ofLeader, ofFollower time.Duration) {
	for node, t := range after {
		all += t - before[node]
	}
	if leader < 0 || len(after) < 2 {
		return all, 0, 0
	}
	ofLeader = after[leader] - before[leader]
	return all, ofLeader, (all - ofLeader) / time.Duration(len(after)-1)
}

// httpGet returns the body of a successful response.
func (p *procs) httpGet(ctx context.Context, url string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := p.http.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	return string(body), err
}

// allocations returns the number of heap allocations that a node has made, or zero if the node does
// not report it.
func allocations(ctx context.Context, s System, node int) float64 {
	o, ok := s.(observable)
	if !ok || node < 0 {
		return 0
	}
	metrics, _ := o.httpGet(ctx, o.httpURL(node)+"/metrics")
	_, rest, _ := strings.Cut(metrics, "\ngo_memstats_mallocs_total ")
	value, _, _ := strings.Cut(rest, "\n")
	n, _ := strconv.ParseFloat(value, 64)
	return n
}

// diskStat returns the completed writes and flushes of all disks.
type diskStat struct{ writes, flushes int64 }

func readDisk() diskStat {
	f, err := os.Open("/proc/diskstats")
	if err != nil {
		return diskStat{}
	}
	defer f.Close()
	var d diskStat
	sc := bufio.NewScanner(f)
	for sc.Scan() {
		w := strings.Fields(sc.Text())
		if len(w) < 20 || strings.HasPrefix(w[2], "zram") || strings.HasPrefix(w[2], "loop") {
			continue
		}
		n := func(i int) int64 { v, _ := strconv.ParseInt(w[i], 10, 64); return v }
		d.writes += n(7)
		d.flushes += n(18)
	}
	return d
}

// cpuIdle returns idle and total jiffies of the machine.
func cpuIdle() (idle, total int64) {
	b, _ := os.ReadFile("/proc/stat")
	line, _, _ := strings.Cut(string(b), "\n")
	for i, w := range strings.Fields(line)[1:] {
		v, _ := strconv.ParseInt(w, 10, 64)
		if i < 8 {
			total += v
		}
		if i == 3 || i == 4 {
			idle += v
		}
	}
	return
}
