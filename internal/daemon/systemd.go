package daemon

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/sdnotify"
)

const (
	// startingInterval is how often a starting node checks its readiness. servingInterval is how
	// often a ready node checks for a status change.
	startingInterval = 100 * time.Millisecond
	servingInterval  = time.Second
	// readyCheckTimeout is the timeout of one readiness check, as in /readyz.
	readyCheckTimeout = time.Second
	// feedsPerWatchdog is the number of keep-alive notifications per watchdog timeout.
	feedsPerWatchdog = 3
)

// managerState records what the node has reported to the service manager (systemd).
type managerState struct {
	notifier     sdnotify.Manager
	runtimeDir   string      // the first RuntimeDirectory of the unit, if any
	notifyFailed atomic.Bool // the last notification failed

	mu       sync.Mutex // also held during a reload, so that readiness is reported after it
	ready    bool
	stopping bool // only watchdog notifications are still sent
	state    string
}

// findManager reads the service manager's settings from the environment. Invalid settings do not
// prevent the node from starting.
func (d *Daemon) findManager() {
	by, err := sdnotify.FromEnv(os.Getenv)
	if err != nil {
		d.log.Warn("service manager notifications disabled", "error", err)
	}
	d.manager.notifier = by
	d.manager.runtimeDir, _, _ = strings.Cut(os.Getenv("RUNTIME_DIRECTORY"), ":")
	d.writeReloadResult(nil) // ExecReload waits for a result only if the file exists
}

// notify sends lines to the service manager. If the message is lost, a later message carries the
// same information.
func (d *Daemon) notify(lines ...string) bool {
	err := d.manager.notifier.Send(lines...)
	// log once, not on every retry.
	if failed := err != nil; d.manager.notifyFailed.Swap(failed) != failed && failed {
		d.log.Warn("failed to reach service manager", "error", err)
	}
	return err == nil
}

// startNotifying reports readiness, status and liveness to the service manager until the returned
// function is called.
func (d *Daemon) startNotifying() (end func()) {
	if !d.manager.notifier.Enabled() {
		return func() {}
	}
	return inBackground(func(ctx context.Context) {
		every(ctx, startingInterval, func() bool { return !d.notifyReady(ctx) })
		every(ctx, servingInterval, func() bool { d.notifyState(); return true })
	}, func(ctx context.Context) {
		if limit := d.manager.notifier.Watchdog(); limit > 0 {
			every(ctx, limit/feedsPerWatchdog, func() bool { d.feedWatchdog(ctx, d.alive); return true })
		}
	})
}

// notifyReady reports readiness once the checks of /readyz pass, and the first failing check until
// then. It returns false if it must be called again.
func (d *Daemon) notifyReady(ctx context.Context) bool {
	missing := d.firstFailedCheck(ctx)
	d.manager.mu.Lock()
	defer d.manager.mu.Unlock()
	if d.manager.stopping {
		return true
	}
	if missing != nil {
		d.notifyStatusText("starting: " + missing.Error())
		return false
	}
	d.manager.state = d.stateText()
	d.manager.ready = d.notify(sdnotify.Ready, sdnotify.Status(d.manager.state))
	return d.manager.ready
}

// firstFailedCheck returns the error of the first readiness check that fails.
func (d *Daemon) firstFailedCheck(ctx context.Context) error {
	for _, c := range d.checks() {
		ctx, cancel := context.WithTimeout(ctx, readyCheckTimeout)
		err := c.Run(ctx)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", c.Name, err)
		}
	}
	return nil
}

func (d *Daemon) notifyState() {
	d.manager.mu.Lock()
	defer d.manager.mu.Unlock()
	d.notifyStatusText(d.stateText())
}

// notifyStatusText sends the status if it has changed.
func (d *Daemon) notifyStatusText(text string) {
	if text != d.manager.state && !d.manager.stopping && d.notify(sdnotify.Status(text)) {
		d.manager.state = text
	}
}

// stateText returns a one-line status for operators.
func (d *Daemon) stateText() string {
	st := d.node.Status()
	switch err := isMember(&st); {
	case err != nil:
		return err.Error()
	case st.Leading:
		return fmt.Sprintf("leader of %d members in term %d", len(st.Active.Members), st.Term)
	case st.Leader == 0 || st.Leader == st.ID: // elected, but not serving yet
		return fmt.Sprintf("%s in term %d, no known leader", st.Role, st.Term)
	}
	return fmt.Sprintf("%s in term %d, leader is %s", st.Role, st.Term, st.LeaderName)
}

// feedWatchdog sends a keep-alive if the check of /livez passes. The check has no timeout, because
// the service manager enforces its own.
func (d *Daemon) feedWatchdog(ctx context.Context, alive func(context.Context) error) {
	if alive(ctx) == nil {
		d.notify(sdnotify.Alive)
	}
}

// notifyStopping reports that the node is shutting down.
func (d *Daemon) notifyStopping() {
	d.manager.mu.Lock()
	defer d.manager.mu.Unlock()
	d.manager.stopping = true
	d.notify(sdnotify.Stopping, sdnotify.Status("stopping"))
}

// Reload applies each valid certificate, users and token file. It then applies all settings from
// read, unless a file is invalid or the node could not start again. The service manager receives
// the result.
func (d *Daemon) Reload(read func() (config.Tunables, error)) (err error) {
	d.manager.mu.Lock()
	defer d.manager.mu.Unlock()
	defer func() { d.writeReloadResult(err) }()
	// Notify only if the node is ready, because READY=1 would otherwise signal that startup is
	// complete.
	if d.manager.ready && !d.manager.stopping {
		d.notify(sdnotify.Reloading())
		defer d.notify(sdnotify.Ready)
	}
	return d.reload(read)
}

// writeReloadResult responds to ExecReload of coordd.service, because no notification can make a
// reload fail.
func (d *Daemon) writeReloadResult(result error) {
	if d.manager.runtimeDir == "" {
		return
	}
	text := "ok\n"
	if result != nil {
		text = result.Error() + "\n"
	}
	if err := os.WriteFile(filepath.Join(d.manager.runtimeDir, "coordd.reload"), []byte(text), 0o600); err != nil {
		d.log.Warn("failed to write the reload result for the service manager", "error", err)
	}
}
