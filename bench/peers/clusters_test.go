package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// freePortOffset returns an offset at which the ports of coordd, etcd, ZooKeeper and floor are free.
func freePortOffset(t *testing.T) int {
	t.Helper()
	return freePortOffsets(t, 1)
}

// freePortOffsets returns the first offset of several consecutive slots with free ports.
func freePortOffsets(t *testing.T, slots int) int {
	t.Helper()
	free := func(from, to int) bool {
		for port := from; port <= to; port++ {
			l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
			if err != nil {
				return false
			}
			l.Close()
		}
		return true
	}
	consecutive := 0
	for offset := maxPortOffset; offset >= 0; offset -= portsPerSlot {
		consecutive++
		zkFree := free(zkClientPort+offset, zkElectionPort+2+offset)
		if !zkFree || !free(22379+offset, 22401+offset) || !free(coorddNATSPort+offset, 26272+offset) {
			consecutive = 0
		}
		if consecutive == slots {
			return offset
		}
	}
	t.Fatal("found no free ports")
	return 0
}

// TestBuiltPrograms needs python3 and node. With $PEERBENCH_BIN, it uses an existing build.
func TestBuiltPrograms(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts the servers")
	}
	if os.Getenv("PEERBENCH_BIN") == "" {
		t.Setenv("PEERBENCH_BIN", t.TempDir())
		if output, err := exec.Command("./build.sh").CombinedOutput(); err != nil {
			t.Fatalf("build.sh: %v\n%s", err, output)
		}
	}
	t.Run("EachCellHasAResult", testEachCellHasAResult)
	t.Run("SecureClustersRequireAUser", testSecureClustersRequireAUser)
	t.Run("ExternalNATSCounts", testExternalNATSCounts)
	t.Run("ScriptsReportViolations", testScriptsReportViolations)
}

func testEachCellHasAResult(t *testing.T) {
	for systems, cells := range map[string]string{
		"etcd,coordd":                    "lock/2,python/2,asyncio/2,js/2,drain/3,frozen-follower/3,frozen-leader/3,sigkill/2,held/60,site/50",
		"coordd-tenants,coordd-external": "lock/2",
		"etcd-http,coordd-http,floor":    "lock/2,get/1,id/1,maxhold/3",
	} {
		out := filepath.Join(t.TempDir(), "report.json")
		args := strings.Fields("-runs 1 -dur 200ms -warm 0 -hold 200ms -rest 0 -settle 0 -retries 0 -start-at-leader -attempt-timeout 3s -cell-timeout 3m")
		args = append(args, "-systems", systems, "-cells", strings.ReplaceAll(cells, ",", "+secure,")+"+secure",
			"-port-offset", fmt.Sprint(freePortOffset(t)), "-dir", t.TempDir(), "-out", out)
		if output, err := exec.Command(binPath("peerbench"), args...).CombinedOutput(); err != nil {
			t.Fatalf("peerbench %s: %v\n%s", args, err, output)
		}
		p, err := parseFlags(args, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		rep := readReport(t, out)
		for _, j := range p.jobs() {
			for _, c := range j.Cells {
				rs := rep.rounds(c, j.System)
				if len(rs) != 1 || !hasFigures(rs[0]) {
					t.Errorf("%s on %s has the results %+v, want one with all figures", c, j.System, rs)
				}
			}
		}
	}
}

func hasFigures(r Result) bool {
	switch r.cell().kind() {
	case kindLoss:
		return len(r.SamplesMs) == r.Clients
	case kindFrozen:
		return len(r.WaitsMs) == len(frozenCases)
	case kindDrain:
		return r.Ops == int64(r.Clients) && r.Secs > 0
	case kindIdle:
		return r.AllCPUPct > 0 && r.LeaderKiB > 0 && r.P99us > 0 && r.Lost == 0
	}
	return r.PerSec > 0 && r.SrvCPUus > 0 && r.DrvCPUus > 0
}

func testSecureClustersRequireAUser(t *testing.T) {
	for system, want := range map[string]string{"coordd-http": "401", "etcd-http": "user name is empty"} {
		t.Run(system, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			secure := []cell{{conditions: conditions{Secure: true}}}
			s, err := startSystem(ctx, job{System: system, Cells: secure, Dir: t.TempDir(), PortOffset: freePortOffset(t)})
			if err != nil {
				t.Fatalf("starting the cluster: %v", err)
			}
			defer s.Stop()
			var anonymous requester
			switch s := s.(type) {
			case *coorddBare:
				anonymous = bareHTTP{base: s.httpURL(0) + "/api/v1", http: s.newHTTPClient()}
			case *etcdHTTP:
				anonymous = &gateway{base: s.httpURL(0) + "/v3/", http: s.newHTTPClient()}
			}
			defer anonymous.close()
			if _, err := anonymous.nextID(ctx, "x"); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("a write without a user returned the error %v, want %q", err, want)
			}
		})
	}
}

func testExternalNATSCounts(t *testing.T) {
	j := job{System: "coordd-external", Cells: []cell{{}}, Dir: t.TempDir(), PortOffset: freePortOffset(t)}
	s, err := startSystem(t.Context(), j)
	if err != nil {
		t.Fatalf("starting the cluster: %v", err)
	}
	defer s.Stop()
	for node := range 3 {
		s.Kill(node) // only its NATS server remains
		if cpu := nodeCPU(s)[node]; cpu == 0 {
			t.Errorf("nodeCPU returned 0 for node %d, want the CPU time of its NATS server", node)
		}
	}
	if largestRSS(s) == 0 {
		t.Error("largestRSS returned 0, want the memory of a NATS server")
	}
	s.Stop()
	if pids := s.nodePIDs(); len(pids) > 0 {
		t.Errorf("Stop left the processes %v, want none", pids)
	}
}

func testScriptsReportViolations(t *testing.T) {
	sameRevision := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"ID":"1","key":"eA==","header":{"revision":"7"}}`)
	}))
	defer sameRevision.Close()
	w := &worker{sys: &etcdSys{}}
	c := caller{Lock: "x", Addresses: []string{sameRevision.URL}}
	for _, language := range []string{"python", "js"} {
		s, err := w.startScript(language, []caller{c, c, c}, 0)
		if err != nil {
			t.Fatalf("starting the %s script: %v", language, err)
		}
		defer s.stop()
		if r, err := s.run(scriptRun{}); err != nil || r.Violations != 2 {
			t.Errorf("three %s grants with one fencing token gave %+v and the error %v, want 2 violations", language, r, err)
		}
	}
}
