package server

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

// recordingTransport records the time that Close was given. It lacks transport.Statistics.
type recordingTransport struct {
	transport.Transport
	closes  atomic.Int32
	timeout time.Duration
}

func newTransport(address string) *recordingTransport {
	return &recordingTransport{Transport: inmem.NewNetwork().New(inmem.Config{Address: address})}
}

func (r *recordingTransport) Close(ctx context.Context) error {
	if deadline, ok := ctx.Deadline(); ok {
		r.timeout = time.Until(deadline)
	}
	r.closes.Add(1)
	return r.Transport.Close(ctx)
}

func TestStartRejectsInvalidConfig(t *testing.T) {
	t.Parallel()
	set := func(key, value string) func(*Config) {
		return func(c *Config) { c.Settings[key] = value }
	}
	for want, change := range map[string]func(*Config){
		"Config.DataDir is required":         func(c *Config) { c.DataDir = "" },
		"only a shell expands":               func(c *Config) { c.DataDir += "/$NAME" },
		`invalid member name "a b"`:          func(c *Config) { c.Name = "a b" },
		`"n1" is not listed in Config.Peers`: func(c *Config) { c.Peers = []string{"n2=127.0.0.1:1"} },
		`member "n1" is listed twice`:        func(c *Config) { c.Peers = []string{"n1=127.0.0.1:1", "n1=127.0.0.1:2"} },
		"contain only empty entries":         func(c *Config) { c.Peers = strings.Split("", ",") },
		"is not listed in Config.Peers, but its address": func(c *Config) {
			c.Peers, c.Join, c.PeerListen = []string{"other=127.0.0.1:1"}, []string{"127.0.0.1:2"}, "127.0.0.1:1"
		},
		"reachable from other hosts":                       func(c *Config) { c.PeerListen = "0.0.0.0:0" },
		`unknown key "--standby"`:                          set("--standby", "true"),
		`unknown key "config"`:                             set("config", "coordd.yaml"),
		"use Config.DataDir":                               set("data-dir", "x"),
		"use Config.Logger":                                set("log-level", "debug"),
		`Settings["nats-users"]: value is empty`:           set("nats-users", " "),
		`["election-timeout-min"]: invalid value "5": mis`: set("election-timeout-min", "5"),
		`Settings["warmup-rounds"]: must not be 0`:         set("warmup-rounds", "0"),
		"Config.Transport requires its address":            func(c *Config) { c.Transport = newTransport("") },
		"cannot be combined with Config.Transport":         func(c *Config) { c.Transport, c.Settings["peer-transport"] = newTransport(""), "udp" },
	} {
		cfg := single(t)
		dir := filepath.Join(cfg.DataDir, "new")
		cfg.DataDir = dir
		change(&cfg)
		if _, err := Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("%s: Start created the data directory", want)
		}
		if r, ok := cfg.Transport.(*recordingTransport); ok && r.closes.Load() != 1 {
			t.Errorf("%s: the transport was closed %d times", want, r.closes.Load())
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Start(ctx, single(t)); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: %v", err)
	}
}

func TestSettingsFollowRulesOfServe(t *testing.T) {
	t.Parallel()
	cfg, err := (&Config{Name: "n1", DataDir: t.TempDir(), Settings: map[string]string{"election-timeout-min": "1s",
		"journal-memory": "1MiB", "metadata": "zone=a,rack=7", "failure-detector": "PHI"}}).resolve()
	testenv.Must(t, err)
	if cfg.ElectionTimeoutMax != 2*time.Second || cfg.JournalMemory != 1<<20 || cfg.Metadata["rack"] != "7" || cfg.FailureDetector != "phi" ||
		!cfg.CheckQuorum || cfg.HTTPListen != "" || cfg.NATSListen != "127.0.0.1:0" {
		t.Errorf("got %+v", cfg)
	}
}

func TestTransportGetsGracefulStopTimeout(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	cfg.PeerListen = testenv.Addresses(t, 1)[0]
	peers := newTransport(cfg.PeerListen)
	cfg.Transport, cfg.Settings["graceful-stop-timeout"] = peers, "30m"
	s := startReady(t, cfg)
	status, err := connect(t, s).Operator().Node(bounded(t), "n1")
	if err != nil || status.GetSettings()["peer-transport"] != "custom" || status.GetHttpUrl() != "" {
		t.Errorf("got %v, %v", status, err)
	}
	testenv.Must(t, s.Stop(bounded(t)))
	if peers.closes.Load() != 1 || peers.timeout > 30*time.Minute || peers.timeout < 30*time.Minute-testenv.Timeout {
		t.Errorf("the transport was closed %d times, with a timeout of %v", peers.closes.Load(), peers.timeout)
	}
}
