package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestMain(m *testing.M) {
	// net/http keeps a refused connection for half a second after its server has ended; goleak waits less.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

// LogBuffer collects a log.
type LogBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *LogBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *LogBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// Node is a daemon that a test runs.
type Node struct {
	T      *testing.T
	d      *Daemon
	Log    *LogBuffer
	Cancel context.CancelFunc
	done   chan error
}

func FreeAddr(t *testing.T) string {
	t.Helper()
	return testenv.Addresses(t, 1)[0]
}

// SingleConfig returns the settings of a single node that a busy machine does not disturb. A sole
// voter campaigns at once, so the long election timeout only raises the limit for a stalled disk.
func SingleConfig(t *testing.T, name string) Config {
	t.Helper()
	return Config{Name: name, DataDir: t.TempDir(), CheckQuorum: true, PeerListen: "127.0.0.1:0", NATSListen: FreeAddr(t), HTTPListen: FreeAddr(t),
		LogLevel: "debug", LogFormat: "text", ElectionTimeoutMax: RequestTimeout, GracefulStopTimeout: RequestTimeout}
}

// RequestTimeout bounds one request, and leaves time for retries within testenv.Timeout.
const RequestTimeout = testenv.Timeout / 4

func Start(t *testing.T, cfg Config) *Node {
	t.Helper()
	return StartWith(t, cfg, func(*Daemon) {})
}

// StartWith runs a daemon that was changed before its start.
func StartWith(t *testing.T, cfg Config, change func(*Daemon)) *Node {
	t.Helper()
	if err := cfg.Complete(); err != nil {
		t.Fatal(err)
	}
	r := &Node{T: t, Log: &LogBuffer{}, done: make(chan error, 1)}
	r.d = New(cfg, r.Log)
	r.d.apiTimeout = RequestTimeout
	change(r.d)
	ctx, cancel := context.WithCancel(context.Background())
	r.Cancel = cancel
	go func() { r.done <- r.d.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		var ended error
		select {
		case ended = <-r.done:
		case <-time.After(testenv.Timeout):
			t.Error("the daemon did not stop")
		}
		if t.Failed() {
			t.Logf("log of %s, which ended with %v:\n%s", cfg.Name, ended, r.Log)
		}
	})
	return r
}

// Wait waits for Run and leaves its result for Cleanup.
func (r *Node) Wait() error {
	r.T.Helper()
	select {
	case err := <-r.done:
		r.done <- err
		return err
	case <-time.After(testenv.Timeout):
		r.T.Fatalf("the daemon did not stop:\n%s", r.Log)
		return nil
	}
}

func (r *Node) Get(path string) (int, string) {
	return testenv.Get("http://" + r.d.cfg.HTTPListen + path)
}

// ExpectPage polls path until the response has the status code and contains every text.
func (r *Node) ExpectPage(path string, code int, texts ...string) {
	r.T.Helper()
	testenv.Must(r.T, testenv.Poll(fmt.Sprintf("%s of %s to be %d with %q", path, r.d.cfg.Name, code, texts), func() error {
		got, body := r.Get(path)
		if got != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(body, text) }) {
			return fmt.Errorf("%d %.2000s", got, body)
		}
		return nil
	}))
}

func (r *Node) WaitReady() {
	r.T.Helper()
	testenv.Must(r.T, testenv.WaitReady(r.d.cfg.HTTPListen, nil))
}

func (r *Node) Stop() {
	r.T.Helper()
	r.Cancel()
	if err := r.Wait(); err != nil {
		r.T.Error(err)
	}
}

// ClusterConfigs are the settings of a static start of n members.
func ClusterConfigs(t *testing.T, n int) (cfgs []Config) {
	t.Helper()
	var peers []string
	for i := range n {
		peers = append(peers, fmt.Sprintf("n%d=%s", i+1, FreeAddr(t)))
	}
	for i := range n {
		cfg := WithElections(SingleConfig(t, fmt.Sprintf("n%d", i+1)))
		cfg.PeerListen = ""
		var err error
		if cfg.Peers, err = ParsePeers(peers); err != nil {
			t.Fatal(err)
		}
		cfgs = append(cfgs, cfg)
	}
	return cfgs
}

// WaitLeader waits until one of the nodes serves clients.
func WaitLeader(nodes []*Node) (leader *Node) {
	testenv.Eventually(nodes[0].T, "a leader that serves", func() bool {
		i := slices.IndexFunc(nodes, func(r *Node) bool {
			svc := r.d.service.Load()
			return svc != nil && svc.Serving() && r.d.api.Load() != nil
		})
		if i >= 0 {
			leader = nodes[i]
		}
		return i >= 0
	})
	return leader
}

// WithElections sets timeouts for a node that has peers. On a busy machine, votes take longer than
// shorter ones allow, and no election completes.
func WithElections(cfg Config) Config {
	cfg.ElectionTimeoutMin, cfg.ElectionTimeoutMax, cfg.GracefulStopTimeout = time.Second, 2*time.Second, 0
	return cfg
}

// Request sends a JSON request over NATS, and retries until a leader has processed it.
func Request(t *testing.T, nc *nats.Conn, subject, body string) (msg *nats.Msg) {
	t.Helper()
	testenv.Must(t, testenv.Poll("a response to "+subject, func() (err error) {
		if msg, err = nc.Request(subject, []byte(body), RequestTimeout); errors.Is(err, nats.ErrNoResponders) || errors.Is(err, nats.ErrTimeout) {
			return err
		}
		testenv.Must(t, err)
		var reply struct{ Error struct{ Code string } }
		testenv.Must(t, json.Unmarshal(msg.Data, &reply))
		switch reply.Error.Code {
		case coorddv1.CodeNotLeader, coorddv1.CodeBusy, coorddv1.CodeTimeout, coorddv1.CodeOutcomeUnknown:
			return errors.New(string(msg.Data))
		}
		return nil
	}))
	return msg
}

// Call sends a JSON request and returns the answer.
func Call(t *testing.T, d *Node, subject, body string) string {
	t.Helper()
	nc, err := nats.Connect("nats://"+d.d.cfg.NATSListen, nats.Timeout(RequestTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	return string(Request(t, nc, subject, body).Data)
}

// Overlap starts a subtest that mostly waits for the clock. Unlike a parallel subtest, it occupies
// none of the slots of -parallel. The parent must wait for wg.
func Overlap(t *testing.T, wg *sync.WaitGroup, name string, test func(*testing.T)) {
	wg.Go(func() { t.Run(name, test) })
}

func TestANodeAloneServesAndStopsWithoutATrace(t *testing.T) {
	t.Parallel()
	r := Start(t, SingleConfig(t, "n1"))
	r.WaitReady()
	if code, body := r.Get("/livez"); code != 200 || body != "ok" {
		t.Errorf("/livez: %d %s", code, body)
	}
	r.ExpectPage("/readyz?verbose", 200, "[+]member ok\n[+]applied ok\n[+]read ok\n[+]nats ok\n[+]disk ok\n")
	r.ExpectPage("/metrics", 200, "\ncoordd_is_leader 1\n", "\ncoordd_nats_connected 1\n", "\ncoordd_failure_tolerance 0\n")
	r.ExpectPage("/", 200, `src="main.js"`)
	r.ExpectPage("/api/v1/status", 200, `"role":"leader"`)
	st := Status(t, "nats://"+r.d.cfg.NATSListen, "n1")
	if st.GetPid() != int64(os.Getpid()) || st.GetHttpUrl() != "http://"+r.d.cfg.HTTPListen || st.GetNatsUrl() != "nats://"+r.d.cfg.NATSListen || st.GetDiskFreeBytes() == 0 {
		t.Errorf("status: %v", st)
	}
	r.Cancel()
	if err := r.Wait(); err != nil {
		t.Errorf("an orderly stop: %v", err)
	}
	if !strings.Contains(r.Log.String(), "stopped") || strings.Contains(r.Log.String(), "not orderly") {
		t.Errorf("log:\n%s", r.Log)
	}
}

func Status(t *testing.T, url, name string) *coorddv1.NodeStatus {
	t.Helper()
	nc, err := nats.Connect(url, nats.Timeout(RequestTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	msg, err := nc.Request("coord.node.v1."+name+".status", nil, RequestTimeout)
	if err != nil {
		t.Fatal(err)
	}
	st := &coorddv1.NodeStatus{}
	if err := proto.Unmarshal(msg.Data, st); err != nil {
		t.Fatal(err)
	}
	return st
}

func TestAFailureOfAnyPartStopsTheNodeWithItsCause(t *testing.T) {
	t.Parallel()
	r := Start(t, SingleConfig(t, "n1"))
	r.WaitReady()
	cause := errors.New("the disk said no")
	r.d.Fail(fmt.Errorf("log: %w", cause))
	if err := r.Wait(); !errors.Is(err, cause) {
		t.Errorf("got %v", err)
	}
	if conn, err := net.Dial("tcp", r.d.cfg.NATSListen); err == nil {
		conn.Close()
		t.Error("NATS still listens")
	}
}

func TestANodeThatStoppedByItselfIsAFailure(t *testing.T) {
	t.Parallel()
	r := Start(t, SingleConfig(t, "n1"))
	r.WaitReady()
	if err := r.d.node.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := r.Wait(); err == nil || !strings.Contains(err.Error(), "the node stopped") {
		t.Errorf("got %v", err)
	}
}

func TestAStartThatFailsGivesEverythingBack(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for setting, change := range map[string]func(*Config){
		"--http-listen": func(c *Config) { c.HTTPListen = taken.Addr().String() },
		"--peer-listen": func(c *Config) { c.PeerListen = taken.Addr().String() },
		"--nats-listen": func(c *Config) { c.NATSListen = taken.Addr().String() },
		"--nats-cluster-listen": func(c *Config) {
			c.NATSClusterListen = taken.Addr().String()
		},
	} {
		t.Run(setting, func(t *testing.T) {
			cfg := SingleConfig(t, "n1")
			good := cfg
			change(&cfg)
			r := Start(t, cfg)
			if err := r.Wait(); err == nil || !strings.Contains(err.Error(), setting) || !strings.Contains(err.Error(), taken.Addr().String()) || !strings.Contains(err.Error(), "in use") {
				t.Errorf("got %v", err)
			}
			// The directory and the other addresses are free again.
			again := Start(t, good)
			again.WaitReady()
			again.Stop()
		})
	}
}

// TestAnAddressThatIsNotHere: it was given for --peer-listen, or in --peers, and nobody gave --nats-cluster-listen, which follows from it.
func TestAnAddressThatIsNotHere(t *testing.T) {
	t.Parallel()
	cfg := ClusterConfigs(t, 3)[0]
	cfg.Peers = slices.Clone(cfg.Peers)
	cfg.Peers[0].Address, cfg.Insecure = "192.0.2.1:8410", true // an address for documents, which no machine has
	if err := Start(t, cfg).Wait(); err == nil || !strings.HasPrefix(err.Error(), "--peer-listen 192.0.2.1:8410: this machine does not have the address") {
		t.Errorf("got %v", err)
	}
}

func TestALogWithOtherMembersThanThePeersIsReported(t *testing.T) {
	t.Parallel()
	cfg := SingleConfig(t, "n1")
	alone := Start(t, cfg)
	alone.WaitReady()
	alone.Stop()
	again := Start(t, cfg)
	again.WaitReady()
	// It has another address now, and says so to its leader, which is itself.
	address := again.d.peers.Addr()
	testenv.Eventually(t, "the new address in the configuration", func() bool {
		st := again.d.node.Status()
		return st.Proposed == nil && len(st.Active.Members) == 1 && st.Active.Members[0].Address == address
	})
	again.Stop()
	const warning = "the log holds another configuration than --peers says; the log's counts"
	if strings.Contains(again.Log.String(), warning) {
		t.Errorf("a restart with the same settings warns:\n%s", again.Log)
	}
	var err error
	peer, route := FreeAddr(t), FreeAddr(t)
	if cfg.Peers, err = ParsePeers([]string{"n1=" + peer, "n2=" + FreeAddr(t), "n3=" + FreeAddr(t)}); err != nil {
		t.Fatal(err)
	}
	cfg.PeerListen, cfg.NATSClusterListen, cfg.NATSRoutes = "", route, []string{route}
	three := Start(t, cfg)
	testenv.Eventually(t, "a warning with both lists", func() bool {
		s := three.Log.String()
		return strings.Count(s, warning) == 1 && strings.Contains(s, "n1="+address) && strings.Contains(s, "n1="+peer+",n2=")
	})
}

func TestWhatCanBeChangedWhileANodeRuns(t *testing.T) {
	t.Parallel()
	out := &LogBuffer{}
	d := New(Config{Name: "n1", LogLevel: "error", LogFormat: "json"}, out)
	d.Logger().Info("quiet")
	if err := d.Tune(Tunables{LogLevel: "debug", PhiThreshold: 8}); err != nil {
		t.Fatal(err)
	}
	d.Logger().Debug("spoken")
	for setting, bad := range map[string]Tunables{"log-level": {LogLevel: "loud", PhiThreshold: 9}, "phi-threshold": {LogLevel: "info"},
		"metadata": {LogLevel: "info", PhiThreshold: 9, Metadata: map[string]string{"": "x"}}} {
		var c *Error
		if err := d.Tune(bad); !errors.As(err, &c) || c.Setting != setting {
			t.Errorf("%+v was taken, or refused as %v", bad, err)
		}
	}
	if got := math.Float64frombits(d.phi.Load()); got != 8 {
		t.Errorf("threshold %v", got)
	}
	if !d.Logger().IsDebug() {
		t.Error("settings that were refused changed the level of the log")
	}
	if s := out.String(); strings.Contains(s, "quiet") || !strings.Contains(s, `"@message":"spoken"`) || !strings.Contains(s, `"node":"n1"`) {
		t.Errorf("log: %s", s)
	}
}

func StartAll(t *testing.T, cfgs []Config) (nodes []*Node) {
	t.Helper()
	for _, cfg := range cfgs {
		nodes = append(nodes, Start(t, cfg))
	}
	for _, r := range nodes {
		r.WaitReady()
	}
	return nodes
}
