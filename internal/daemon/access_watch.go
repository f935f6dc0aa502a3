package daemon

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/health"
)

// accessPollInterval is how often the node reads the users file and the token files. A change takes
// two polls, so it applies within 10 s, like a new certificate.
const accessPollInterval = 5 * time.Second

// accessWatch tracks the users and tokens that are in force. The two are independent, so that an
// invalid users file does not prevent the revocation of a token.
type accessWatch struct {
	mu            sync.Mutex // serializes polls and Tune
	users, tokens watchedFile
	clientCAs     watchedFile
	failed        atomic.Bool // a file is invalid, and its previous contents are in force
}

// fingerprint identifies the result of loading a file. Comparing results instead of file metadata
// also detects a swapped symlink, and a change in a file that the users file refers to.
type fingerprint [sha256.Size]byte

// watchedFile is the reload state of the users, the tokens or the client CAs.
type watchedFile struct {
	applied fingerprint // in force
	seen    fingerprint // result of the previous poll
	failure string      // the error that was logged last; empty if the file is valid
	// unusable is set while the file fails to load. A change that only requires a restart is a
	// failure too, but the node can start with it.
	unusable atomic.Bool
}

// setApplied records that the contents with the given fingerprint are in force.
func (f *watchedFile) setApplied(sum fingerprint) {
	f.applied = sum
	f.seen = sum
	f.failure = ""
	f.unusable.Store(false)
}

// unusableFiles returns the kinds of files with which the node could not start again.
func (w *accessWatch) unusableFiles() (kinds []string) {
	if w.users.unusable.Load() {
		kinds = append(kinds, health.UsersFile)
	}
	if w.tokens.unusable.Load() {
		kinds = append(kinds, health.TokenFiles)
	}
	return kinds
}

// checkAccessFiles records whether the users file and the token files load, so that the status
// shows the result of a failed reload before the next polls.
func (d *Daemon) checkAccessFiles() {
	w := &d.access
	w.mu.Lock()
	defer w.mu.Unlock()
	_, err := d.cfg.LoadAccess()
	w.users.unusable.Store(err != nil)
	_, _, err = d.cfg.LoadTokens()
	w.tokens.unusable.Store(err != nil)
}

func usersFingerprint(a *natsserver.Access) fingerprint {
	b, _ := json.Marshal(a) // plain data, which always encodes
	return sha256.Sum256(b)
}

func tokensFingerprint(t *gateway.Tokens) fingerprint { return sha256.Sum256(fmt.Append(nil, t)) }

// watchAccess reloads the users and tokens when their files change, until ctx is canceled.
func (d *Daemon) watchAccess(ctx context.Context) {
	every(ctx, accessPollInterval, func() bool {
		d.pollAccess()
		return true
	})
}

// pollAccess checks the users file, the token files and the client CAs once.
func (d *Daemon) pollAccess() {
	w := &d.access
	w.mu.Lock()
	defer w.mu.Unlock()
	if d.cfg.ClientTLSCA != "" {
		d.pollClientCAs()
	}
	if d.nats != nil && d.cfg.NATSUsers != "" {
		users, err := d.cfg.LoadAccess()
		d.reloadIfChanged("NATS users", &w.users, usersFingerprint(users), err, func() error {
			if err := d.setAccess(users); err != nil {
				return err
			}
			d.api.Load().ExpireRejections()
			d.recheckHTTPCertificates()
			return nil
		})
	}
	if d.cfg.HasTokens() {
		tokens, warnings, err := d.cfg.LoadTokens()
		d.reloadIfChanged("console tokens", &w.tokens, tokensFingerprint(tokens), err, func() error {
			d.api.Load().SetTokens(tokens)
			d.logWarnings(warnings)
			return nil
		})
	}
	w.failed.Store(w.users.failure != "" || w.tokens.failure != "")
}

// reloadIfChanged handles the result of loading a file. It acts only if two consecutive polls have
// the same result, because a partly written file can be valid and would disconnect the users that
// it lacks. Each error is logged once.
func (d *Daemon) reloadIfChanged(label string, f *watchedFile, sum fingerprint, err error, apply func() error) {
	if err != nil {
		sum = sha256.Sum256([]byte(err.Error()))
	}
	if sum != f.seen {
		f.seen = sum
		return
	}
	f.unusable.Store(err != nil)
	changed := sum != f.applied
	if err == nil && changed {
		err = apply()
	}
	switch {
	case err == nil && (changed || f.failure != ""):
		d.log.Info("reloaded " + label)
		f.setApplied(sum)
	case err != nil && err.Error() != f.failure:
		d.log.Error("failed to reload "+label+"; keeping the previous ones", "error", err)
		f.failure = err.Error()
	}
}
