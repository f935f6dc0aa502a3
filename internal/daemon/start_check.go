package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/raft/remedy"
)

const (
	// minPeriod is the shortest period that the Raft node and the peer transports accept.
	minPeriod = 100 * time.Microsecond
	// Status requests cause checks for at most a tenth of the time, averaged over restartCheckWindow.
	restartCheckWindow = 5 * time.Second
)

// checkStart validates what a start needs besides the settings and files that cfg.Complete has
// accepted. openData opens or inspects the data directory. The node already holds the listeners in held.
func checkStart(cfg *config.Config, openData func(*config.Config) error, held []config.Listener) error {
	if period := time.Duration(float64(cfg.ElectionTimeoutMin) * cfg.HeartbeatThreshold); period < minPeriod {
		return fmt.Errorf("--heartbeat-threshold: the heartbeat period is %v, but must be at least %v", period, minPeriod)
	}
	if cfg.ConnectTimeout < minPeriod && cfg.PeerTransport != customTransport {
		return fmt.Errorf("--connect-timeout: invalid value %v: must be at least %v", cfg.ConnectTimeout, minPeriod)
	}
	if err := datadir.CheckFinished(cfg.DataDir); err != nil {
		return err
	}
	if err := datadir.CheckHistory(cfg.DataDir); err != nil {
		return err
	}
	// A directory that is in use explains busy ports, so its error comes first.
	if err := openData(cfg); err != nil {
		return err
	}
	return checkListeners(cfg, held)
}

// restartChecks is the state of the checks of a running node's next start.
type restartChecks struct {
	running sync.Mutex // concurrent checks would compete for the ports that they probe
	logged  string     // the last error; guarded by running

	mu         sync.Mutex
	pending    chan struct{} // closed when the check ends; nil without a check
	began      time.Time
	reuseUntil time.Time
	kinds      []string // the result of the last check
	tlsErr     error
}

// checkRestart returns the error of a start with the current files, and logs each new error.
func (d *Daemon) checkRestart() (err error) {
	d.restart.running.Lock()
	defer d.restart.running.Unlock()
	next := &d.cfg
	if d.ReadConfig != nil {
		next, err = d.ReadConfig()
	} else {
		err = errors.Join(d.cfg.CheckFiles())
	}
	if err == nil {
		err = remedy.DaemonError(cmp.Or(checkStart(next, datadir.CheckMember, listeners(&d.cfg)), next.CheckNodeLogin()))
	}
	if err == nil {
		d.restart.logged = ""
	} else if err.Error() != d.restart.logged {
		d.restart.logged = err.Error()
		d.log.Error("the node could not start again", "error", err)
	}
	return err
}

// findUnusableFiles reduces the result of checkRestart to what the status may show. Any error may
// quote a secret, except one about the certificate files in use.
func (d *Daemon) findUnusableFiles() (kinds []string, tlsErr error) {
	if d.checkRestart() == nil {
		return nil, nil
	}
	tlsErr, usersErr, tokensErr, _ := d.cfg.CheckFiles()
	if usersErr != nil {
		kinds = append(kinds, health.UsersFile)
	}
	if tokensErr != nil {
		kinds = append(kinds, health.TokenFiles)
	}
	if kinds == nil && tlsErr == nil {
		kinds = append(kinds, health.Configuration)
	}
	return kinds, tlsErr
}

// describeRestart checks the next start, and adds the result to a status.
func (d *Daemon) describeRestart(st *coorddv1.NodeStatus, limit time.Duration) {
	r := &d.restart
	r.mu.Lock()
	defer r.mu.Unlock()
	if began := time.Now(); r.pending == nil && began.After(r.reuseUntil) {
		r.pending = make(chan struct{})
		r.began = began
		go func() {
			kinds, tlsErr := d.findUnusableFiles()
			r.mu.Lock()
			defer r.mu.Unlock()
			close(r.pending)
			r.pending = nil
			r.kinds, r.tlsErr = kinds, tlsErr
			credit := min(time.Since(r.reuseUntil), restartCheckWindow)
			r.reuseUntil = time.Now().Add(min(10*time.Since(began)-credit, restartCheckWindow))
		}()
	}
	if pending := r.pending; pending != nil {
		timeout := time.After(limit - time.Since(r.began))
		r.mu.Unlock()
		select {
		case <-pending:
		case <-timeout:
		}
		r.mu.Lock()
		if r.pending == pending {
			st.UnusableFiles = []string{health.Unchecked}
			return
		}
	}
	st.UnusableFiles = r.kinds
	if r.tlsErr != nil {
		st.Tls.ReloadError = strings.ToValidUTF8(r.tlsErr.Error(), "?") // the error may quote a corrupt file
	}
}
