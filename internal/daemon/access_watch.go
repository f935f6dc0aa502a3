package daemon

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/natsserver"
)

// accessPollInterval is how often the node reads the users file and the token files. A change takes
// two polls, so it applies within 10 s, like a new certificate.
const accessPollInterval = 5 * time.Second

// accessWatch tracks the users and tokens that are in force. The two are independent, so that an
// invalid users file does not prevent the revocation of a token.
type accessWatch struct {
	mu            sync.Mutex // serializes polls and reloads
	users, tokens watchedFile
	clientCAs     watchedFile
}

// fingerprint identifies the result of loading a file. Comparing results instead of file metadata
// also detects a swapped symlink, and a change in a file that the users file refers to.
type fingerprint [sha256.Size]byte

// watchedFile is the reload state of the users, the tokens or the client CAs.
type watchedFile struct {
	applied fingerprint           // in force
	seen    fingerprint           // result of the previous poll
	failure atomic.Pointer[error] // the error that was logged last; nil if the file is in force
}

func (f *watchedFile) failed() bool { return f.failure.Load() != nil }

// setApplied records that the contents with the given fingerprint are in force.
func (f *watchedFile) setApplied(sum fingerprint) {
	f.applied = sum
	f.seen = sum
	f.failure.Store(nil)
}

func usersFingerprint(a *natsserver.Access) fingerprint {
	b, _ := json.Marshal(a) // plain data, which always encodes
	return sha256.Sum256(b)
}

func tokensFingerprint(t *gateway.Tokens) fingerprint { return sha256.Sum256(fmt.Append(nil, t)) }

// watchAccess reloads the users and tokens when their files change, until ctx is canceled.
func (d *Daemon) watchAccess(ctx context.Context) {
	every(ctx, accessPollInterval, func() bool {
		_ = d.reloadAccess(false) // reloadFile has logged the errors
		return true
	})
}

// reloadAccess reloads the client CAs, the users and the tokens, each regardless of the others. It
// skips the components that have not started, which load their own files.
func (d *Daemon) reloadAccess(force bool) error {
	w := &d.access
	w.mu.Lock()
	defer w.mu.Unlock()
	var caErr, usersErr, tokensErr error
	api := d.api.Load()
	if creds := d.creds.Load(); creds != nil && d.cfg.ClientTLSCA != "" {
		authorities, err := d.cfg.LoadClientCAs(creds)
		caErr = d.reloadFile("client CAs", &w.clientCAs, authoritiesFingerprint(authorities), err, force, func() error {
			d.setClientCAs(authorities)
			d.log.Info("reloaded client CAs")
			return nil
		})
	}
	if d.service.Load() != nil && d.cfg.NATSUsers != "" {
		users, err := d.cfg.LoadAccess()
		usersErr = d.reloadFile("NATS users", &w.users, usersFingerprint(users), err, force, func() error {
			if err := d.setAccess(users); err != nil {
				return config.Errorf("nats-users", "%w", err)
			}
			if api != nil {
				api.ExpireRejections()
			}
			d.recheckHTTPCertificates()
			d.log.Info("reloaded NATS users", "file", d.cfg.NATSUsers, "users", countFileUsers(users))
			return nil
		})
	}
	if api != nil && d.cfg.HasTokens() {
		tokens, warnings, err := d.cfg.LoadTokens()
		tokensErr = d.reloadFile("console tokens", &w.tokens, tokensFingerprint(tokens), err, force, func() error {
			api.SetTokens(tokens)
			d.logWarnings(warnings)
			d.log.Info("reloaded console tokens")
			return nil
		})
	}
	return errors.Join(caErr, usersErr, tokensErr)
}

// reloadFile handles the result of loading a file. Without force, it acts only if two consecutive
// polls have the same result, because a partly written file can be valid and would disconnect the
// users that it lacks. Each error is logged once.
func (d *Daemon) reloadFile(
	label string, f *watchedFile, sum fingerprint, err error, force bool, apply func() error,
) error {
	if err != nil {
		sum = sha256.Sum256([]byte(err.Error()))
	}
	stable := sum == f.seen
	f.seen = sum
	if !force && (!stable || sum == f.applied && !f.failed()) {
		return nil
	}
	if err == nil {
		err = apply()
	}
	if err == nil {
		f.setApplied(sum)
	} else if last := f.failure.Swap(&err); last == nil || (*last).Error() != err.Error() {
		d.log.Error("failed to reload "+label+"; keeping the previous ones", "error", err)
	}
	return err
}
