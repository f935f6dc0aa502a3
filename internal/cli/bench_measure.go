package cli

import (
	"bytes"
	"net"
	"os"
	"strconv"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// clockTick is the unit of CPU times in /proc. USER_HZ is 100 on every Linux platform that Go
// supports.
const clockTick = 10 * time.Millisecond

// cpuTimes returns the CPU time used so far by each node on this host.
func cpuTimes(nodes []*coorddv1.NodeStatus) map[string]time.Duration {
	times := make(map[string]time.Duration)
	for _, n := range nodes {
		if isLocalNode(n) {
			times[n.GetName()] = cpuTime(n.GetPid())
		}
	}
	return times
}

// exitedBetween reports whether a local node exited between two samples, which makes its CPU time
// unavailable.
func exitedBetween(n *coorddv1.NodeStatus, before, after map[string]time.Duration) bool {
	return isLocalNode(n) && after[n.GetName()] < before[n.GetName()]
}

// isLocalNode reports whether a node runs on this host, so that its PID can be looked up in /proc.
func isLocalNode(n *coorddv1.NodeStatus) bool {
	host, _, err := net.SplitHostPort(n.GetPeer())
	if err != nil || n.GetPid() == 0 || !n.GetReachable() {
		return false
	}
	ip := net.ParseIP(host)
	if host == "localhost" || (ip != nil && ip.IsLoopback()) {
		return true
	}
	addrs, err := net.InterfaceAddrs()
	if err != nil || ip == nil {
		return false
	}
	for _, a := range addrs {
		if own, ok := a.(*net.IPNet); ok && own.IP.Equal(ip) {
			return true
		}
	}
	return false
}

// cpuTime returns the user and system CPU time of a process, or 0 if unavailable.
func cpuTime(pid int64) time.Duration {
	b, err := os.ReadFile("/proc/" + strconv.FormatInt(pid, 10) + "/stat")
	if err != nil {
		return 0
	}
	// Skip the process name, which can contain any character. State is field 3, utime 14, stime 15.
	f := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
	if len(f) < 13 {
		return 0
	}
	user, _ := strconv.ParseInt(string(f[11]), 10, 64)
	system, _ := strconv.ParseInt(string(f[12]), 10, 64)
	return time.Duration(user+system) * clockTick
}

// memoryOf returns the resident memory of a local node, or 0 for a remote one.
func memoryOf(n *coorddv1.NodeStatus) int64 {
	if !isLocalNode(n) {
		return 0
	}
	b, err := os.ReadFile("/proc/" + strconv.FormatInt(n.GetPid(), 10) + "/statm")
	if err != nil {
		return 0
	}
	f := bytes.Fields(b)
	if len(f) < 2 {
		return 0
	}
	pages, _ := strconv.ParseInt(string(f[1]), 10, 64)
	return pages * int64(os.Getpagesize())
}
