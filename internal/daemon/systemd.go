package daemon

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/daemon/sdnotify"
)

const (
	// startingLook is how often a node that does not serve yet looks whether it does, servingLook how often one that does
	// looks whether there is another state to tell.
	startingLook = 100 * time.Millisecond
	servingLook  = time.Second
	// serveLimit bounds one check of readiness, as /readyz does.
	serveLimit = time.Second
	// feedsPerWatchdog is how often within its time the watchdog is told that this process works.
	feedsPerWatchdog = 3
)

// managed is what the service manager (systemd) has been told.
type managed struct {
	by        sdnotify.Manager
	unreached atomic.Bool // the last message did not get there

	mu       sync.Mutex // also held while the configuration is read again: a start that ends meanwhile is told afterwards
	ready    bool
	stopping bool // there is nothing to tell any more but that this process works
	state    string
}

// findManager reads from the environment who started this node. A manager that can't be told anything is no reason not to
// serve.
func (d *Daemon) findManager() {
	by, err := sdnotify.FromEnv(os.Getenv)
	if err != nil {
		d.log.Warn("the service manager is not told that this node serves", "error", err)
	}
	d.manager.by = by
}

// tell sends lines to the manager. What it does not get, a later message says again.
func (d *Daemon) tell(lines ...string) bool {
	err := d.manager.by.Send(lines...)
	if failed := err != nil; d.manager.unreached.Swap(failed) != failed && failed { // once, not at each try
		d.log.Warn("the service manager was not reached", "error", err)
	}
	return err == nil
}

// inform tells the manager when this node serves, its state, and that it works, until the returned function is called.
func (d *Daemon) inform() (end func()) {
	if !d.manager.by.Listens() {
		return func() {}
	}
	return inBackground(func(ctx context.Context) {
		every(ctx, startingLook, func() bool { return !d.tellServing(ctx) })
		every(ctx, servingLook, func() bool { d.tellState(); return true })
	}, func(ctx context.Context) {
		if limit := d.manager.by.Watchdog(); limit > 0 {
			every(ctx, limit/feedsPerWatchdog, func() bool { d.feedWatchdog(ctx, d.node.Alive); return true })
		}
	})
}

// inBackground runs functions until end is called, which waits for them.
func inBackground(all ...func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, f := range all {
		running.Go(func() { f(ctx) })
	}
	return func() { cancel(); running.Wait() }
}

// every runs f until it returns false or ctx ends.
func every(ctx context.Context, period time.Duration, f func() bool) {
	tick := time.NewTicker(period)
	defer tick.Stop()
	for ctx.Err() == nil && f() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// tellServing tells the manager that this node is ready once /readyz would say so, and what it waits for until then. It
// returns false if there is more to tell.
func (d *Daemon) tellServing(ctx context.Context) bool {
	missing := d.firstMissing(ctx)
	d.manager.mu.Lock()
	defer d.manager.mu.Unlock()
	if d.manager.stopping {
		return true
	}
	if missing != nil {
		d.showState("starting: " + missing.Error())
		return false
	}
	d.manager.state = d.stateText()
	d.manager.ready = d.tell(sdnotify.Ready, sdnotify.Status(d.manager.state))
	return d.manager.ready
}

// firstMissing is the first check of readiness that fails.
func (d *Daemon) firstMissing(ctx context.Context) error {
	for _, c := range d.checks() {
		ctx, cancel := context.WithTimeout(ctx, serveLimit)
		err := c.Run(ctx)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", c.Name, err)
		}
	}
	return nil
}

func (d *Daemon) tellState() {
	d.manager.mu.Lock()
	defer d.manager.mu.Unlock()
	d.showState(d.stateText())
}

// showState tells a state that is another than the last one.
func (d *Daemon) showState(text string) {
	if text != d.manager.state && !d.manager.stopping && d.tell(sdnotify.Status(text)) {
		d.manager.state = text
	}
}

// stateText is what an operator wants to see of a node first.
func (d *Daemon) stateText() string {
	st := d.node.Status()
	switch err := isMember(&st); {
	case err != nil:
		return err.Error()
	case st.Leading:
		return fmt.Sprintf("leader of %d members in term %d", len(st.Active.Members), st.Term)
	case st.Leader == 0 || st.Leader == st.ID: // elected, and not serving yet
		return fmt.Sprintf("%s in term %d, no leader is known", st.Role, st.Term)
	}
	return fmt.Sprintf("%s in term %d, the leader is %s", st.Role, st.Term, st.LeaderName)
}

// feedWatchdog tells the manager that this process works: that is, /livez would say so. It waits for that as long as it
// takes, since how long that may be is the manager's to decide.
func (d *Daemon) feedWatchdog(ctx context.Context, alive func(context.Context) error) {
	if alive(ctx) == nil {
		d.tell(sdnotify.Alive)
	}
}

// tellStopping tells the manager that this node ends by itself.
func (d *Daemon) tellStopping() {
	d.manager.mu.Lock()
	defer d.manager.mu.Unlock()
	d.manager.stopping = true
	d.tell(sdnotify.Stopping, sdnotify.Status("stopping"))
}

// Reload reads what can change while a node runs and uses it, as Tune does, and tells the service manager when that begins
// and ends.
func (d *Daemon) Reload(read func() (Tunables, error)) error {
	d.manager.mu.Lock()
	defer d.manager.mu.Unlock()
	if d.manager.ready && !d.manager.stopping { // otherwise the end would be taken for that of the start
		d.tell(sdnotify.Reloading())
		defer d.tell(sdnotify.Ready)
	}
	t, err := read()
	if err != nil {
		return err
	}
	return d.Tune(t)
}
