// Command footprint compares the idle cost of coordd and etcd: the size of the binary and of a
// minimal image, the time from process start to readiness, and the memory of idle nodes.
//
//	footprint -coordd bin/coordd -etcd bin/etcd
//
// All nodes run locally with default settings. The systems alternate, so that other load affects
// both. Readiness is each system's own health check, both of which perform a linearizable read:
// /readyz for coordd and /health for etcd.
package main

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// system describes how to start a node and check its readiness.
type system struct {
	name, binary string
	args         func(dir string, node, nodes int) []string
	ready        func(node int) string
}

func main() {
	coordd := flag.String("coordd", "coordd", "the binary of coordd")
	etcd := flag.String("etcd", "etcd", "the binary of etcd")
	starts := flag.Int("starts", 9, "number of starts per system, for one node and for three")
	idle := flag.Duration("idle", time.Minute, "idle time before memory is measured")
	rounds := flag.Int("rounds", 3, "number of memory measurements")
	flag.Parse()
	runtime.LockOSThread() // the nodes are killed when the thread that started them exits
	if err := run([]system{coorddSystem(*coordd), etcdSystem(*etcd)}, *starts, *rounds, *idle); err != nil {
		fmt.Fprintln(os.Stderr, "footprint:", err)
		os.Exit(1)
	}
}

func coorddSystem(binary string) system {
	return system{"coordd", binary, func(dir string, node, nodes int) []string {
		args := []string{"serve", "--name", fmt.Sprintf("n%d", node), "--data-dir", dir, "--log-level", "error",
			"--nats-listen", fmt.Sprintf("127.0.0.1:%d", 27222+node),
			"--http-listen", fmt.Sprintf("127.0.0.1:%d", 27250+node)}
		if nodes == 1 {
			return append(args, "--peer-listen", "127.0.0.1:27230")
		}
		var peers []string
		for i := range nodes {
			peers = append(peers, fmt.Sprintf("n%d=127.0.0.1:%d", i, 27230+i))
		}
		return append(args, "--peers", strings.Join(peers, ","))
	}, func(node int) string { return fmt.Sprintf("http://127.0.0.1:%d/readyz", 27250+node) }}
}

func etcdSystem(binary string) system {
	client := func(node int) string { return fmt.Sprintf("http://127.0.0.1:%d", 27379+10*node) }
	peer := func(node int) string { return fmt.Sprintf("http://127.0.0.1:%d", 27380+10*node) }
	return system{"etcd", binary, func(dir string, node, nodes int) []string {
		var cluster []string
		for i := range nodes {
			cluster = append(cluster, fmt.Sprintf("n%d=%s", i, peer(i)))
		}
		return []string{"--name", fmt.Sprintf("n%d", node), "--data-dir", dir, "--log-level", "error",
			"--listen-client-urls", client(node), "--advertise-client-urls", client(node),
			"--listen-peer-urls", peer(node), "--initial-advertise-peer-urls", peer(node),
			"--initial-cluster", strings.Join(cluster, ",")}
	}, func(node int) string { return client(node) + "/health" }}
}

func run(systems []system, starts, rounds int, idle time.Duration) error {
	fmt.Printf("load average %s\n\n| | %s | %s |\n|---|---|---|\n", load(), systems[0].name, systems[1].name)
	var binary, packed []string
	for _, s := range systems {
		size, zipped, err := sizes(s.binary)
		if err != nil {
			return err
		}
		binary = append(binary, mib(size))
		packed = append(packed, mib(zipped))
	}
	row("binary or minimal image, MiB", binary)
	row("compressed image, MiB", packed)
	for _, nodes := range []int{1, 3} {
		times := make([][]time.Duration, len(systems))
		for range starts {
			for i, s := range systems {
				c, elapsed, err := start(s, nodes)
				c.end()
				if err != nil {
					return err
				}
				times[i] = append(times[i], elapsed)
			}
		}
		row(fmt.Sprintf("start to ready, %d node(s), ms: median (min to max) of %d", nodes, starts),
			spreads(times, func(d time.Duration) string {
				return strconv.FormatInt(d.Milliseconds(), 10)
			}))
	}
	rss, pss := make([][]int64, len(systems)), make([][]int64, len(systems))
	for range rounds {
		if err := measureIdle(systems, idle, rss, pss); err != nil {
			return err
		}
	}
	row(fmt.Sprintf("resident memory (RSS) of a node after %v idle, MiB: median of %d", idle, 3*rounds),
		spreads(rss, mib))
	row("the same with shared pages divided among the three (PSS), MiB", spreads(pss, mib))
	fmt.Printf("\nload average %s\n", load())
	return nil
}

// measureIdle runs three idle nodes of each system concurrently and records their memory.
func measureIdle(systems []system, idle time.Duration, rss, pss [][]int64) error {
	clusters := make([]*cluster, len(systems))
	for i, s := range systems {
		c, _, err := start(s, 3)
		defer c.end()
		if err != nil {
			return err
		}
		clusters[i] = c
	}
	time.Sleep(idle)
	for i, c := range clusters {
		for _, n := range c.nodes {
			r, p, err := memory(n.Process.Pid)
			if err != nil {
				return err
			}
			rss[i] = append(rss[i], r)
			pss[i] = append(pss[i], p)
		}
	}
	return nil
}

func row(label string, values []string) {
	fmt.Printf("| %s | %s |\n", label, strings.Join(values, " | "))
}

func mib(bytes int64) string { return fmt.Sprintf("%.1f", float64(bytes)/(1<<20)) }

// spreads formats the median and range of each list.
func spreads[T int64 | time.Duration](lists [][]T, text func(T) string) (out []string) {
	for _, l := range lists {
		slices.Sort(l)
		out = append(out, fmt.Sprintf("%s (%s to %s)", text(l[len(l)/2]), text(l[0]), text(l[len(l)-1])))
	}
	return out
}

func load() string {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "unknown"
	}
	return strings.Join(strings.Fields(string(b))[:3], " ")
}

// count counts the bytes written.
type count int64

func (c *count) Write(p []byte) (int, error) { *c += count(len(p)); return len(p), nil }

// sizes returns the size of a binary, and of the compressed layer of an image that holds it.
func sizes(binary string) (size, zipped int64, err error) {
	program, err := os.ReadFile(binary)
	if err != nil {
		return 0, 0, err
	}
	var small count
	zip := gzip.NewWriter(&small)
	w := tar.NewWriter(zip)
	err = w.WriteHeader(&tar.Header{Name: filepath.Base(binary), Mode: 0o755, Size: int64(len(program))})
	if err == nil {
		_, err = w.Write(program)
	}
	err = errors.Join(err, w.Close(), zip.Close())
	return int64(len(program)), int64(small), err
}

// cluster is a set of running nodes.
type cluster struct {
	dir   string
	nodes []*exec.Cmd
}

// end kills all nodes and removes their data.
func (c *cluster) end() {
	for _, n := range c.nodes {
		_ = n.Process.Kill() // the process may have exited
		_ = n.Wait()         // killed by a signal
	}
	os.RemoveAll(c.dir)
}

// readyLimit is the startup timeout.
const readyLimit = 2 * time.Minute

// start starts nodes with empty directories concurrently, and returns the time until all are ready.
func start(s system, nodes int) (*cluster, time.Duration, error) {
	dir, err := os.MkdirTemp("", "footprint")
	c := &cluster{dir: dir}
	if err != nil {
		return c, 0, err
	}
	began := time.Now()
	for n := range nodes {
		cmd := exec.Command(s.binary, s.args(filepath.Join(dir, strconv.Itoa(n)), n, nodes)...)
		cmd.Stderr = os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := cmd.Start(); err != nil {
			return c, 0, err
		}
		c.nodes = append(c.nodes, cmd)
	}
	for n := range nodes {
		for !ready(s.ready(n)) {
			if time.Since(began) > readyLimit {
				return c, 0, fmt.Errorf("node %d of %s is not ready after %v", n, s.name, readyLimit)
			}
			time.Sleep(2 * time.Millisecond)
		}
	}
	return c, time.Since(began), nil
}

var client = &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

func ready(url string) bool {
	resp, err := client.Get(url)
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// memory returns resident and proportional memory of a process, in bytes.
func memory(pid int) (rss, pss int64, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(b)) {
		var kib int64
		if n, _ := fmt.Sscanf(line, "Rss: %d kB", &kib); n == 1 {
			rss = kib << 10
		}
		if n, _ := fmt.Sscanf(line, "Pss: %d kB", &kib); n == 1 {
			pss = kib << 10
		}
	}
	if rss == 0 || pss == 0 {
		return 0, 0, fmt.Errorf("failed to read the memory of process %d", pid)
	}
	return rss, pss, nil
}
