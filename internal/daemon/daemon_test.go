package daemon_test

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

func TestNodeServesAndStopsCleanly(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	r.WaitReady()
	if code, body := r.Get("/livez"); code != 200 || body != "ok" {
		t.Errorf("/livez: %d %s", code, body)
	}
	r.ExpectPage("/readyz?verbose", 200, "[+]member ok\n[+]applied ok\n[+]read ok\n[+]nats ok\n[+]disk ok\n")
	r.ExpectPage("/metrics", 200, "\ncoordd_is_leader 1\n", "\ncoordd_nats_connected 1\n", "\ncoordd_failure_tolerance 0\n")
	r.ExpectPage("/", 200, `src="main.js"`)
	r.ExpectPage("/api/v1/status", 200, `"role":"leader"`)
	st := nodetest.Status(t, "nats://"+r.Config().NATSListen, "n1")
	if st.GetPid() != int64(os.Getpid()) || st.GetHttpUrl() != "http://"+r.Config().HTTPListen || st.GetNatsUrl() != "nats://"+r.Config().NATSListen || st.GetDiskFreeBytes() == 0 {
		t.Errorf("status: %v", st)
	}
	r.Cancel()
	if err := r.Wait(); err != nil {
		t.Errorf("graceful shutdown: %v", err)
	}
	if !strings.Contains(r.Log.String(), "stopped") || strings.Contains(r.Log.String(), "graceful shutdown failed") {
		t.Errorf("log:\n%s", r.Log)
	}
}

func TestNodeStopsWithCauseOnComponentFailure(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	r.WaitReady()
	cause := errors.New("injected disk failure")
	r.Fail(fmt.Errorf("log: %w", cause))
	if err := r.Wait(); !errors.Is(err, cause) {
		t.Errorf("got %v", err)
	}
	if conn, err := net.Dial("tcp", r.Config().NATSListen); err == nil {
		conn.Close()
		t.Error("NATS still listens")
	}
}

func TestNodeUnrequestedStopIsFailure(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	r.WaitReady()
	if err := r.Raft().Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := r.Wait(); err == nil || !strings.Contains(err.Error(), "node stopped") {
		t.Errorf("got %v", err)
	}
}

func TestNodeFailedStartReleasesResources(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for setting, change := range map[string]func(*config.Config){
		"--http-listen": func(c *config.Config) { c.HTTPListen = taken.Addr().String() },
		"--peer-listen": func(c *config.Config) { c.PeerListen = taken.Addr().String() },
		"--nats-listen": func(c *config.Config) { c.NATSListen = taken.Addr().String() },
		"--nats-cluster-listen": func(c *config.Config) {
			c.NATSClusterListen = taken.Addr().String()
		},
	} {
		t.Run(setting, func(t *testing.T) {
			cfg := nodetest.SingleConfig(t, "n1")
			good := cfg
			change(&cfg)
			r := nodetest.Start(t, cfg)
			if err := r.Wait(); err == nil || !strings.Contains(err.Error(), setting) || !strings.Contains(err.Error(), taken.Addr().String()) || !strings.Contains(err.Error(), "in use") {
				t.Errorf("got %v", err)
			}
			// The directory and the other addresses must have been released.
			again := nodetest.Start(t, good)
			again.WaitReady()
			again.Stop()
		})
	}
}

// The address came from --peer-listen or --peers. --nats-cluster-listen was derived from it, not
// set by the operator.
func TestListenErrorNamesNonLocalAddress(t *testing.T) {
	t.Parallel()
	cfg := nodetest.ClusterConfigs(t, 3)[0]
	cfg.Peers = slices.Clone(cfg.Peers)
	// TEST-NET-1, which is assigned to no host.
	cfg.Peers[0].Address, cfg.Insecure = "192.0.2.1:8410", true
	if err := nodetest.Start(t, cfg).Wait(); err == nil || !strings.HasPrefix(err.Error(), "--peer-listen 192.0.2.1:8410: address 192.0.2.1:8410 is not (yet) assigned to this host") {
		t.Errorf("got %v", err)
	}
}

func TestPeerListMismatchWithLogIsReported(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	alone := nodetest.Start(t, cfg)
	alone.WaitReady()
	alone.Stop()
	again := nodetest.Start(t, cfg)
	again.WaitReady()
	// The node has a new address and announces it to the leader, which is itself.
	address := again.Transport().Addr()
	testenv.Eventually(t, "the new address in the configuration", func() bool {
		st := again.Raft().Status()
		return st.Proposed == nil && len(st.Active.Members) == 1 && st.Active.Members[0].Address == address
	})
	again.Stop()
	const warning = "--peers differs from the members in the log; using the log"
	if strings.Contains(again.Log.String(), warning) {
		t.Errorf("a restart with the same settings warns:\n%s", again.Log)
	}
	var err error
	peer, route := nodetest.FreeAddr(t), nodetest.FreeAddr(t)
	if cfg.Peers, err = config.ParsePeers([]string{"n1=" + peer, "n2=" + nodetest.FreeAddr(t), "n3=" + nodetest.FreeAddr(t)}); err != nil {
		t.Fatal(err)
	}
	cfg.PeerListen, cfg.NATSClusterListen, cfg.NATSRoutes = "", route, []string{route}
	three := nodetest.Start(t, cfg)
	testenv.Eventually(t, "a warning with both lists", func() bool {
		s := three.Log.String()
		return strings.Count(s, warning) == 1 && strings.Contains(s, "n1="+address) && strings.Contains(s, "n1="+peer+",n2=")
	})
}

// A NATS reload disconnects clients in mid-handshake, so it must precede readiness.
func TestReadinessFollowsNATSReload(t *testing.T) {
	t.Parallel()
	for range 5 {
		cfg := nodetest.SingleConfig(t, "n1")
		cfg.NATSClusterListen = nodetest.FreeAddr(t)
		r := nodetest.Start(t, cfg)
		// Poll without a delay: the reload follows the first election within milliseconds.
		for deadline := time.Now().Add(testenv.Timeout); ; {
			if code, body := r.Get("/readyz"); code == http.StatusOK {
				break
			} else if time.Now().After(deadline) {
				t.Fatalf("not ready: %d %s", code, body)
			}
		}
		if !strings.Contains(r.Log.String(), "Reloaded server configuration") {
			t.Fatal("the node is ready before NATS has reloaded")
		}
		r.Stop()
	}
}
