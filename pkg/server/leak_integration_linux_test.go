//go:build integration

package server

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/test/testenv"
)

// openFiles lists the targets of the process's descriptors, and its mappings of files in dir.
func openFiles(t *testing.T, dir string) (files []string) {
	links, err := filepath.Glob("/proc/self/fd/*")
	testenv.Must(t, err)
	for _, link := range links {
		if target, err := os.Readlink(link); err == nil { // Glob has closed its own descriptor
			files = append(files, target)
		}
	}
	mappings, err := os.ReadFile("/proc/self/maps")
	testenv.Must(t, err)
	for line := range strings.Lines(string(mappings)) {
		if strings.Contains(line, dir) {
			files = append(files, line)
		}
	}
	return files
}

func TestFiftyRestartsLeakNothing(t *testing.T) {
	cfg := single(t)
	addrs := testenv.Addresses(t, 3)
	cfg.PeerListen, cfg.Settings["nats-listen"], cfg.Settings["http-listen"] = addrs[0], addrs[1], addrs[2]
	cfg.Registerer = prometheus.NewRegistry()
	route, err := config.RouteAddress(cfg.PeerListen)
	testenv.Must(t, err)
	goroutines, files := goleak.IgnoreCurrent(), openFiles(t, cfg.DataDir)

	var fence uint64
	for i := range 50 {
		s, err := Start(bounded(t), cfg)
		testenv.Must(t, err)
		if i%5 != 0 { // also stop a node that is not ready yet
			testenv.Must(t, s.Ready(bounded(t)))
			l := lock(t, connect(t, s), "orders") // Stop must close the client
			if l.Fence() <= fence {
				t.Errorf("fencing token %d follows %d", l.Fence(), fence)
			}
			fence = l.Fence()
			if code, body := testenv.Get("http://" + addrs[2] + "/api/v1/locks/orders"); code != 200 {
				t.Errorf("HTTP API: %d %s", code, body)
			}
		}
		// A finalizer would close a leaked file.
		percent := debug.SetGCPercent(-1)
		testenv.Must(t, s.Stop(bounded(t)))
		leaked := slices.DeleteFunc(openFiles(t, cfg.DataDir), func(f string) bool { return slices.Contains(files, f) })
		debug.SetGCPercent(percent)
		if len(leaked) > 0 {
			t.Fatalf("stop %d left files open: %q", i+1, leaked)
		}
		for _, addr := range append(addrs, route) {
			testenv.Must(t, ports.Probe(addr))
		}
	}
	goleak.VerifyNone(t, goroutines)
}
