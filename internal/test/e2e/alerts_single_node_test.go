//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// singleNode is a one-node cluster whose faults run in parallel with those of the other clusters.
type singleNode struct {
	job    string
	nd     *node
	faults []singleNodeFault
}

type singleNodeFault struct {
	what   string
	cause  func(ctx context.Context) // runs until ctx is done
	alerts []string
}

// startSingleNode starts a node for each group of faults that this host supports, and records the
// unsupported ones in missing.
func startSingleNode(t *testing.T, bin string, missing map[string]string) (all []*singleNode) {
	t.Helper()
	dir, by := t.TempDir(), clusterOf(t, testenv.Plain(), bin)
	add := func(job string, change func(nd *node), faults ...singleNodeFault) *node {
		nd := newClusterWith(t, testenv.Plain(), bin, 1).Members[0]
		nd.Unset("--peers", "--nats-routes")
		if change != nil {
			change(nd)
		}
		testenv.Must(t, nd.Launch())
		all = append(all, &singleNode{job, nd, faults})
		return nd
	}

	var wall *atomic.Int64
	clients := &faultyClients{t: t}
	clients.nd = add("coordd-clients", func(nd *node) { wall = useClockFile(t, nd, filepath.Join(dir, "wall")) },
		singleNodeFault{"a session that holds 30 locks is not renewed", clients.vanish, []string{"CoorddLocksExpire"}},
		singleNodeFault{"a growing number of requests wait for locks that stay held", clients.queue, []string{"CoorddWaitersGrow"}},
		singleNodeFault{"950 of a sequence's 1,000 numbers are allocated", clients.draw, []string{"CoorddSequenceNearEnd"}},
		singleNodeFault{"a client sends requests of 300 KB", clients.flood, []string{"CoorddRefusals"}},
		singleNodeFault{"the wall clock is set an hour ahead", func(context.Context) { wall.Store(int64(time.Hour)) }, []string{"CoorddClockJumped"}})

	pki := filepath.Join(dir, "pki")
	by.must(by.coordd("pki", "init", "--cluster", "e2e", "--dir", pki))
	by.must(by.coordd("pki", "issue", "--name", "n1", "--dir", pki))
	var secure *node
	secure = add("coordd-tls", func(nd *node) {
		nd.Configure("--node-tls-cert", pki+"/n1.crt", "--node-tls-key", pki+"/n1.key", "--node-tls-ca", pki+"/ca.crt")
	}, singleNodeFault{"the node gets a certificate that expires in two days", func(context.Context) {
		by.must(by.coordd("pki", "issue", "--name", "n1", "--valid-for", "48h", "--force", "--dir", pki))
		if err := secure.Signal(syscall.SIGHUP); err != nil {
			t.Error(err)
		}
	}, []string{"CoorddCertificateEnds"}})

	brokenPKI := filepath.Join(dir, "broken")
	testenv.Must(t, os.CopyFS(brokenPKI, os.DirFS(pki)))
	testenv.Must(t, os.Chmod(brokenPKI+"/n1.key", 0o600))
	broken := &faultyClients{t: t}
	broken.nd = add("coordd-reload", func(nd *node) {
		nd.Configure("--node-tls-cert", brokenPKI+"/n1.crt", "--node-tls-key", brokenPKI+"/n1.key", "--node-tls-ca", brokenPKI+"/ca.crt")
	}, singleNodeFault{"the certificate file is truncated", func(context.Context) {
		if err := os.Truncate(brokenPKI+"/n1.crt", 100); err != nil {
			t.Error(err)
		}
	}, []string{"CoorddCertificateReloadFailed"}},
		singleNodeFault{"a client lacks the CA certificate", broken.connectWithoutCA, []string{"CoorddHandshakesFail"}})

	add(scheduledJob, nil)

	tokens := filepath.Join(dir, "tokens")
	setToken := func(token string) {
		if err := os.WriteFile(tokens, []byte(token), 0o600); err != nil {
			t.Error(err)
		}
	}
	setToken("0123456789abcdef")
	add("coordd-tokens", func(nd *node) { nd.Configure("--console-token-file", tokens) },
		singleNodeFault{"the token file gets a token that is too short", func(context.Context) { setToken("short") }, []string{"CoorddAccessReloadFailed"}})

	var unlogged *node
	unlogged = add("coordd-audit", func(nd *node) { nd.Wrapper = []string{"sh", "-c", `exec "$@" 2>/dev/full`, "sh"} },
		singleNodeFault{"an operator saves a backup while the disk of the node's stderr is full", func(context.Context) {
			by.must(by.coordd("snapshot", "save", filepath.Join(dir, "unlogged.snap"),
				"--nats-url", unlogged.NATSURL, "--timeout", "1m"))
		}, []string{"CoorddAuditRecordsDropped"}})

	// The faults run at the same time, so each has its own NATS server.
	startNATS := func() *server.Server {
		s, err := server.NewServer(&server.Options{ServerName: "outside", Host: "127.0.0.1", Port: freePorts(t, 1)[0], NoLog: true, NoSigs: true})
		testenv.Must(t, err)
		s.Start()
		t.Cleanup(s.Shutdown)
		return s
	}
	outside, shared := startNATS(), startNATS()
	add("coordd-outside", func(nd *node) { nd.UseExternalNATS(outside.ClientURL()) },
		singleNodeFault{"the external NATS server stops", func(context.Context) { outside.Shutdown() },
			[]string{"CoorddNATSLost", "CoorddLeaderWithoutNATS"}})

	younger := newClusterWith(t, testenv.Plain(), bin, 1).Members[0]
	younger.Unset("--peers", "--nats-routes")
	younger.UseExternalNATS(shared.ClientURL())
	add("coordd-shared", func(nd *node) { nd.UseExternalNATS(shared.ClientURL()) },
		singleNodeFault{"another cluster starts on the same subjects", func(context.Context) {
			if err := younger.Launch(); err != nil {
				t.Error(err)
			}
		}, []string{"CoorddNATSShared"}})

	if err := exec.Command("strace", "-qq", "-o", "/dev/null", "true").Run(); err != nil {
		for _, alert := range []string{"CoorddDiskSlow", "CoorddSlowRequests", "CoorddCommitsStalled"} {
			missing[alert] = "requires strace"
		}
	} else {
		slow := &faultyClients{t: t}
		patient := func(nd *node) { // otherwise the node treats the slow disk as stalled
			nd.Configure("--election-timeout-min", "1s", "--election-timeout-max", "2s")
		}
		slow.nd = add("coordd-slow", patient, singleNodeFault{"each durable write takes 0.3 s longer", func(ctx context.Context) {
			heal := slowDisk(slow.nd, t, 300*time.Millisecond)
			var working sync.WaitGroup
			working.Go(func() { slow.work(ctx) })
			<-ctx.Done()
			heal()
			working.Wait()
		}, []string{"CoorddDiskSlow", "CoorddSlowRequests"}})
	}

	if err := exec.Command("unshare", "-m", "true").Run(); err != nil {
		missing["CoorddDiskNearlyFull"], missing["CoorddDiskStalled"] = "requires root", "requires root"
	} else {
		full := &faultyClients{t: t}
		full.nd = add("coordd-full", func(nd *node) {
			if err := os.MkdirAll(nd.DataDir, 0o700); err != nil {
				t.Fatal(err)
			}
			// The mount is private to the process and disappears when it exits.
			nd.Wrapper = []string{"unshare", "-m", "sh", "-c", "mount -t tmpfs -o size=800m coordd " + nd.DataDir + ` && exec "$@"`, "sh"}
		}, singleNodeFault{"another process fills the disk of the data directory", full.fill, []string{"CoorddDiskNearlyFull", "CoorddDiskStalled"}})
	}
	for _, l := range all {
		if err := l.nd.WaitReady(); err != nil {
			t.Fatal(l.job, err)
		}
	}
	return all
}

// scheduledJob is the cluster for which Prometheus expects backups.
const scheduledJob = "coordd-backups"

// checkBackupAlerts saves the first and only backup of the node of scheduledJob.
func checkBackupAlerts(w *alertMonitor, bin string, nd *node) {
	t := w.p.t
	w.expect("no scheduled backup has succeeded", scheduledJob, "CoorddNoBackup")()
	w.fault("no backup follows the first one", scheduledJob, func() {
		save := exec.Command(bin, "snapshot", "save", filepath.Join(t.TempDir(), "first.snap"), "--nats-url", nd.NATSURL, "--timeout", "1m")
		if out, err := save.CombinedOutput(); err != nil {
			t.Fatalf("snapshot save: %v\n%s", err, out)
		}
		w.waitInactive(scheduledJob, "CoorddNoBackup")
	}, "CoorddBackupsStopped")()
}

// faultyClients are misbehaving clients of a single node.
type faultyClients struct {
	t  *testing.T
	nd *node
}

// withClient connects a client and calls do with it.
func (g *faultyClients) withClient(ctx context.Context, do func(c *client.Client) error, opts ...client.Option) {
	c, err := client.Connect(ctx, g.nd.NATSURL, append(opts, client.WithTimeout(time.Minute))...)
	if err == nil {
		defer c.Close()
		err = do(c)
	}
	if err != nil && ctx.Err() == nil {
		g.t.Error(err)
	}
}

func (g *faultyClients) vanish(ctx context.Context) {
	way := &clientLink{}
	g.withClient(ctx, func(c *client.Client) error {
		defer way.cut()
		for i := range 30 {
			if _, err := c.Lock(ctx, fmt.Sprintf("lost-%d", i)); err != nil {
				return err
			}
		}
		return nil
	}, client.WithTTL(5*time.Second), client.WithNATSOptions(way.option()))
}

func (g *faultyClients) queue(ctx context.Context) {
	g.withClient(ctx, func(holder *client.Client) error {
		waiter, err := holder.NewSession(ctx)
		for i := 0; err == nil && ctx.Err() == nil; i++ {
			name := fmt.Sprintf("busy-%d", i)
			if _, err = holder.Lock(ctx, name); err == nil {
				go func() { _, _ = waiter.Lock(ctx, name) }() // blocks until ctx is done
			}
			pause(ctx, 25*time.Millisecond)
		}
		return err
	})
}

func (g *faultyClients) draw(ctx context.Context) {
	g.withClient(ctx, func(c *client.Client) error {
		seq, err := c.Sequence(ctx, "tickets", client.Max(1000))
		if err == nil {
			_, err = seq.NextN(ctx, 950)
		}
		return err
	})
}

func (g *faultyClients) flood(ctx context.Context) {
	nc, err := nats.Connect(g.nd.NATSURL)
	if err != nil {
		g.t.Error(err)
		return
	}
	defer nc.Close()
	for ; ctx.Err() == nil; pause(ctx, 200*time.Millisecond) {
		msg, err := nc.Request("coord.v1.default.session.open", bytes.Repeat([]byte(" "), 300_000), testenv.Timeout)
		if err != nil || msg.Header.Get("Nats-Service-Error") == "" {
			g.t.Errorf("a request of 300 KB was not rejected: %v", err)
			return
		}
	}
}

// connectWithoutCA fails TLS handshakes with the HTTP listener until ctx is done.
func (g *faultyClients) connectWithoutCA(ctx context.Context) {
	for ctx.Err() == nil {
		if code, _ := testenv.Get("https://" + g.nd.HTTP + "/livez"); code == http.StatusOK {
			g.t.Error("GET /livez without the CA succeeded, want a failed handshake")
			return
		}
		pause(ctx, 50*time.Millisecond)
	}
}

// work allocates IDs until ctx is done, ignoring errors caused by the fault.
func (g *faultyClients) work(ctx context.Context) {
	(&backgroundLoad{urls: g.nd.NATSURL}).draw(ctx, false)
}

// fill fills the node's private file system except for 8 MiB and then generates writes.
func (g *faultyClients) fill(ctx context.Context) {
	if _, err := fillUp(fmt.Sprintf("/proc/%d/root%s", g.nd.PID(), g.nd.DataDir), 8); err != nil {
		g.t.Error(err)
	}
	g.work(ctx)
}
