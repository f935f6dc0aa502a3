package daemon_test

import (
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/sdnotify"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// serviceManager is a fake service manager that records notifications.
type serviceManager struct {
	t        *testing.T
	messages <-chan string
	by       sdnotify.Manager
}

func newServiceManager(t *testing.T, watchdog string) *serviceManager {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	by, err := sdnotify.FromEnv(func(name string) string {
		return map[string]string{"NOTIFY_SOCKET": socket, "WATCHDOG_USEC": watchdog}[name]
	})
	if err != nil {
		t.Fatal(err)
	}
	// The socket queues only a few messages, and the node drops the rest.
	messages := make(chan string, 1<<14)
	go func() {
		b := make([]byte, 4096)
		for n, err := conn.Read(b); err == nil; n, err = conn.Read(b) {
			messages <- string(b[:n])
		}
	}()
	return &serviceManager{t, messages, by}
}

// readThrough returns the messages up to and including the first one that contains what.
func (m *serviceManager) readThrough(what string) []string {
	m.t.Helper()
	timeout := time.After(testenv.Timeout)
	for all := []string(nil); ; {
		select {
		case message := <-m.messages:
			if all = append(all, message); strings.Contains(message, what) {
				return all
			}
		case <-timeout:
			m.t.Fatalf("timed out waiting for %q after %q", what, all)
		}
	}
}

func containsMessage(messages []string, what string) bool {
	return strings.Contains(strings.Join(messages, "\n"), what)
}

func TestSystemdReceivesLifecycleNotifications(t *testing.T) {
	t.Parallel()
	m := newServiceManager(t, "300000")
	r := runManaged(t, nodetest.SingleConfig(t, "n1"), m.by)
	start := m.readThrough("READY=1")
	if last := start[len(start)-1]; !strings.Contains(last, "STATUS=leader of 1 members in term ") {
		t.Errorf("ready with %q", last)
	}
	// These conditions stay true once met. The other checks of /readyz can fail during a stall.
	if err := r.CheckStarted(t.Context()); err != nil {
		t.Errorf("READY=1 was sent before the node was ready: %v", err)
	}
	r.WaitReady()
	m.readThrough("WATCHDOG=1")

	reload := func(read func() (config.Tunables, error)) {
		if err := r.Reload(read); (err != nil) != (read == nil) && !errors.Is(err, errBroken) {
			t.Errorf("reload: %v", err)
		}
		m.readThrough("RELOADING=1\nMONOTONIC_USEC=")
		// Even after a failure, or the manager would consider the node hung.
		m.readThrough("READY=1")
	}
	reload(func() (config.Tunables, error) { return config.Tunables{LogLevel: "debug", PhiThreshold: 16}, nil })
	reload(func() (config.Tunables, error) { return config.Tunables{}, errBroken })

	r.Cancel()
	m.readThrough("STOPPING=1\nSTATUS=stopping")
	if err := r.Wait(); err != nil {
		t.Error(err)
	}
}

var errBroken = errors.New("broken file")

func TestSystemdReadinessRequiresLeader(t *testing.T) {
	t.Parallel()
	m := newServiceManager(t, "300000")
	cfg := nodetest.SingleConfig(t, "n1")
	me, other := nodetest.FreeAddr(t), nodetest.FreeAddr(t)
	cfg.PeerListen, cfg.Peers = me, []config.Peer{{Name: "n1", Address: me}, {Name: "n2", Address: other}}
	r := runManaged(t, cfg, m.by)
	said := m.readThrough("STATUS=starting: ")
	// The process is live, so it feeds the watchdog. A reload must not signal readiness.
	said = append(said, m.readThrough("WATCHDOG=1")...)
	if err := r.Reload(func() (config.Tunables, error) { return config.Tunables{LogLevel: "debug", PhiThreshold: 16}, nil }); err != nil {
		t.Error(err)
	}
	said = append(said, m.readThrough("WATCHDOG=1")...)
	r.Cancel()
	said = append(said, m.readThrough("STOPPING=1")...)
	if containsMessage(said, "READY=1") || containsMessage(said, "RELOADING=1") {
		t.Errorf("a node without a leader sent %q", said)
	}
}

func TestSystemdWatchdogRequiresLiveness(t *testing.T) {
	t.Parallel()
	m := newServiceManager(t, "30000")
	d := daemon.New(nodetest.SingleConfig(t, "n1"), io.Discard)
	d.SetNotifier(m.by)
	d.FeedWatchdog(t.Context(), func(context.Context) error { return errors.New("stalled") })
	d.Notify("END=1")
	if said := m.readThrough("END=1"); len(said) != 1 {
		t.Errorf("a stalled process sent %q", said)
	}
	d.FeedWatchdog(t.Context(), func(context.Context) error { return nil })
	m.readThrough("WATCHDOG=1")
}

// runManaged starts a node under a service manager.
func runManaged(t *testing.T, cfg config.Config, by sdnotify.Manager) *nodetest.Node {
	t.Helper()
	return nodetest.StartWith(t, cfg, func(d *daemon.Daemon) { d.SetNotifier(by) })
}
