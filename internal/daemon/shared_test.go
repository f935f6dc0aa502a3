package daemon

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/pkg/client"
)

// startOutside starts a NATS server beside the nodes.
func startOutside(t *testing.T, addr string, opts server.Options) *server.Server {
	t.Helper()
	opts.Host, opts.NoSigs, opts.NoLog = "127.0.0.1", true, true
	if _, err := fmt.Sscanf(addr, "127.0.0.1:%d", &opts.Port); err != nil {
		t.Fatal(err)
	}
	s, err := server.NewServer(&opts)
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(waitLimit) {
		t.Fatal("the outside server does not start")
	}
	return s
}

func onOutside(t *testing.T, name, url, prefix string) Config {
	t.Helper()
	cfg := testConfig(t, name)
	cfg.Cluster, cfg.NATSListen, cfg.NATSExternal, cfg.SubjectPrefix = name, "", url, prefix
	return cfg
}

// tryLock takes a lock by a client of its own.
func tryLock(t *testing.T, url string, opts ...client.Option) (*client.Lock, error) {
	t.Helper()
	c, err := client.Connect(t.Context(), url, append(opts, client.WithTimeout(askLimit))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.TryLock(t.Context(), "one")
}

// Two clusters that came to the same NATS by mistake don't both answer: the one goes on that was there, and the other one says so.
// With a prefix of its own it serves as well.
func TestTwoClustersOnOneNATS(t *testing.T) {
	t.Parallel()
	url := startOutside(t, freeAddr(t), server.Options{}).ClientURL()
	blue := run(t, onOutside(t, "blue", url, ""))
	blue.waitReady()
	blue.eventually("blue to tell of itself", func() bool { return blue.d.service.Load().Serving() })
	blue.eventually("blue to be clearly the older one", func() bool {
		age, leads := blue.d.node.ClusterTime()
		return leads && age > int64(time.Second)
	})
	cfg := onOutside(t, "green", url, "")
	green := run(t, cfg)
	green.eventually("green to give way", func() bool {
		_, why := green.get("/readyz?verbose")
		return strings.Contains(why, `the leader "blue" of another cluster, "blue"`) && strings.Contains(why, "--subject-prefix")
	})
	if _, metrics := green.get("/metrics"); !strings.Contains(metrics, "\ncoordd_nats_shared 1\n") {
		t.Error("the metric does not tell of it")
	}
	blue.waitReady()
	if _, err := tryLock(t, url, client.WithOwner("first")); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		if _, err := tryLock(t, url, client.WithOwner("second")); err == nil || !strings.Contains(err.Error(), "held by first") {
			t.Fatalf("a second client: %v", err)
		}
	}
	green.halt()
	cfg.SubjectPrefix, cfg.DataDir, cfg.HTTPListen = "team.green", t.TempDir(), freeAddr(t)
	green = run(t, cfg)
	green.waitReady()
	l, err := tryLock(t, url, client.WithSubjectPrefix("team.green"))
	if err != nil {
		t.Fatalf("with a prefix: %v", err)
	}
	if err := l.Unlock(t.Context()); err != nil {
		t.Error(err)
	}
	useAll(t, connect(t, url, "other")) // events and transitions too
	if _, why := blue.get("/readyz?verbose"); strings.Contains(why, "another cluster") {
		t.Errorf("blue hears of green: %s", why)
	}
}

// JetStream answers each request on a subject that a stream captures. A client waits for coordd's answer, and the node says what is wrong.
func TestAStreamThatCapturesTheSubjects(t *testing.T) {
	t.Parallel()
	url := startOutside(t, freeAddr(t), server.Options{JetStream: true, StoreDir: t.TempDir()}).ClientURL()
	nc, err := nats.Connect(url, nats.Timeout(askLimit))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := nc.JetStream()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.AddStream(&nats.StreamConfig{Name: "AUDIT", Subjects: []string{"coord.v1.>"}, Storage: nats.MemoryStorage}); err != nil {
		t.Fatal(err)
	}
	r := run(t, onOutside(t, "n1", url, ""))
	r.waitReady()
	useAll(t, connect(t, url, "default"))
	r.eventually("the log to name the stream", func() bool { return strings.Contains(r.log.String(), `the JetStream stream \"AUDIT\" captures`) })
	r.halt()
	c, err := client.Connect(t.Context(), url, client.WithTimeout(2*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.LockInfo(t.Context(), "x"); err == nil || !strings.Contains(err.Error(), `the JetStream stream "AUDIT"`) {
		t.Errorf("with the stream alone: %v", err)
	}
}
