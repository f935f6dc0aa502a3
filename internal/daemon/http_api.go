package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const trialTimeout = 5 * time.Second

// loginTrial is the result of connecting to external NATS without credentials.
type loginTrial struct {
	anonymous bool // a server accepted the connection, even if it announces that it requires a login
	warnings  []string
}

// startAPI creates the HTTP gateway, which connects to NATS on the first request.
func (d *Daemon) startAPI() error {
	d.access.mu.Lock()
	defer d.access.mu.Unlock()
	tokens, warnings, err := d.cfg.LoadTokens()
	if err != nil {
		return err
	}
	d.logWarnings(warnings)
	api := gateway.New(gateway.Config{
		Connect:          d.ConnectAs,
		CertificateLogin: d.certificateLogin,
		Node:             d.cfg.Name,
		DefaultNamespace: func(user string) (string, bool) { return d.svc.DefaultNamespace(user, true) },
		SubjectPrefix:    d.cfg.SubjectPrefix,
		Origins:          d.cfg.HTTPOrigins,
		MaxLong:          d.MaxLongRequests(),
		AffordableLong:   d.httpConns.affordableLong,
		MemoryLimit:      memoryLimit(),
		AdmitConnection:  d.httpConns.assign,
		Overloaded:       d.usage.Overloaded,
		CountRequest:     d.users.Add,
		CutOff:           d.svc.CutOff,
		Cluster:          d.svc.Cluster,
		VersionLimit:     d.svc.VersionLimit,
		Applied:          d.svc.Applied,
		Secrets:          d.svc,
		Health:           d.nodeHealth,
		LastSeen:         d.svc.LastSeen,
		Replica:          d.svc,
		WithholdsReads:   d.svc.WithholdsReads,
		ReadAccess:       d.readableNamespaces,
		NoQuorum:         d.watchQuorum(),
		CheckSession:     d.svc.CheckSession,
		Timeout:          d.clusterTimeout(),
		SessionEvents:    d.sessionEvents,
		Version:          Version,
		Logger:           d.log.Named("api"),
		Audit:            d.audit,
		Observer:         d.metrics.HTTP(),
	})
	api.SetTokens(tokens)
	d.access.tokens.setApplied(tokensFingerprint(tokens))
	d.api.Store(api)
	d.metrics.KnowRoutes(gateway.Routes())
	return nil
}

func (d *Daemon) nodeHealth() gateway.NodeHealth {
	h := gateway.NodeHealth{
		HasLeader: d.svc.HasLeader(),
		HasUsers:  d.cfg.NATSUsers != "" || d.nats == nil && d.svc.AuthRequired() && !d.trial.Load().anonymous,
	}
	h.LeaderContact, h.HadLeader = d.svc.LeaderContact()
	h.Stalled = d.node.Status().CommitStall > 0
	return h
}

func (d *Daemon) sessionEvents(ctx context.Context, ns string, session uint64) (gateway.SessionEvents, error) {
	found, err := d.svc.SessionEvents(ctx, ns, session)
	return gateway.SessionEvents(found), err
}

// ConnectAs connects to NATS on behalf of an HTTP caller, so that NATS authenticates and authorizes
// the caller. Console tokens map to dedicated users on the embedded server, and to the node's own
// login on an external one.
func (d *Daemon) ConnectAs(caller gateway.Login, opts ...nats.Option) (nc *nats.Conn, err error) {
	defer func(named bool) { d.httpUsed.CompareAndSwap(false, named && err == nil) }(caller.User != "")
	if token := caller.Password; caller.User == gateway.TokenUser {
		option := nats.Token(token)
		// Only a bearer JWT needs no signature. A scoped user inherits that flag from its signing key.
		if user, err := jwt.DecodeUserClaims(token); err == nil && (user.BearerToken || user.HasEmptyPermissions()) {
			option = nats.UserJWT(func() (string, error) { return token, nil }, func([]byte) ([]byte, error) { return nil, nil })
		}
		opts = slices.Insert(opts, 0, option)
		caller = gateway.Login{}
	}
	if caller.Certificate {
		return d.nats.ConnectAsCertificateUser(caller.User, opts...)
	}
	if d.nats != nil {
		inner := ""
		switch caller.Role {
		case gateway.Reader:
			inner = natsserver.ReaderUser
		case gateway.Operator:
			inner = natsserver.OperatorUser
		}
		return d.nats.ConnectAs(caller.User, caller.Password, inner, opts...)
	}
	return d.dialAs(context.Background(), d.cfg.NATSExternal, caller, opts...)
}

// dialAs connects to external NATS for a caller. No test can make the node's certificate safe here:
// an auth callout, or the next server after a reconnect, may derive the node's user from it.
func (d *Daemon) dialAs(ctx context.Context, urls string, caller gateway.Login, opts ...nats.Option) (*nats.Conn, error) {
	login := d.cfg.NATSLogin
	if caller.Role == gateway.User {
		login = config.NATSLogin{CAFile: login.CAFile, User: caller.User, Password: caller.Password}
		urls = natsconn.WithoutUsers(urls) // these would override the caller's credentials
	}
	own, err := login.Options()
	if err != nil {
		return nil, err
	}
	var requested atomic.Bool // the error alone is often just a closed connection
	secure := &tls.Config{GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		requested.Store(true)
		return new(tls.Certificate), nil
	}}
	if login.CAFile != "" || strings.HasPrefix(urls, "tls://") {
		own = append(own, nats.Secure(secure))
	}
	nc, err := natsconn.Dial(ctx, urls, append(own, opts...))
	if err != nil && requested.Load() && !errors.Is(err, nats.ErrAuthorization) && !os.IsTimeout(err) {
		err = errors.New("NATS requires a client certificate (verify or verify_and_map), and HTTP callers never get the node's")
	}
	return nc, err
}

// watchLogins starts the trials once a leader serves. NATS logs each denial, so a node averages one
// trial per minute.
func (d *Daemon) watchLogins(ctx context.Context) {
	every(ctx, 20*time.Millisecond, func() bool { return !d.leaderServes(ctx) && time.Since(d.started) < time.Minute })
	servers := strings.Count(d.cfg.NATSExternal, ",") + 1
	every(ctx, time.Duration(servers)*time.Minute, func() bool { d.tryLogins(ctx); return true })
}

func (d *Daemon) leaderServes(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	return d.svc.Serving() || d.checkRead(ctx) == nil && d.svc.CheckLeader(ctx) == nil
}

// tryLogins connects to each server as an anonymous HTTP caller, because the servers may differ.
func (d *Daemon) tryLogins(ctx context.Context) {
	var trial loginTrial
	for url := range strings.SplitSeq(natsconn.WithoutUsers(d.cfg.NATSExternal), ",") {
		nc, err := d.dialAs(ctx, url, gateway.Login{}, nats.Name("coordd "+d.cfg.Name+" anonymous access check"),
			nats.NoReconnect(), nats.Timeout(trialTimeout), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		if err == nil {
			trial.anonymous = true
			err = d.checkRestricted(ctx, nc)
			nc.Close()
		} else {
			err = fmt.Errorf("HTTP callers cannot connect, so anonymous access is unknown: %w", err)
		}
		if err != nil && !errors.Is(err, nats.ErrAuthorization) {
			trial.warnings = append(trial.warnings, url+": "+err.Error())
		}
	}
	if ctx.Err() == nil && !slices.Equal(d.trial.Swap(&trial).warnings, trial.warnings) {
		d.logWarnings(trial.warnings)
	}
}

// checkRestricted returns an error unless NATS keeps a sample of privileged requests from the leader.
func (d *Daemon) checkRestricted(ctx context.Context, nc *nats.Conn) error {
	defer context.AfterFunc(ctx, nc.Close)()
	served := d.leaderServes(ctx)
	for _, subject := range []string{verb.SnapshotSave.Subject("", ""), verb.MemberRemove.Subject("", ""),
		verb.LockForceRelease.Subject("default", "any"), verb.LockAcquire.Subject("any-namespace", "any")} {
		subject = subjects.Begin(d.cfg.SubjectPrefix) + subject
		inbox := nc.NewInbox()
		sub, err := nc.SubscribeSync(inbox)
		err = cmp.Or(err, nc.PublishRequest(subject, inbox, []byte(verb.AccessProbe)), nc.FlushTimeout(trialTimeout))
		if natsconn.DeniesPublish(nc.LastError(), subject) {
			continue
		} else if err == nil {
			_, err = sub.NextMsg(trialTimeout)
		}
		switch {
		case err == nil:
			return fmt.Errorf("anonymous callers can use %s", subject)
		case !errors.Is(err, nats.ErrNoResponders) || !served || !d.leaderServes(ctx): // otherwise, another account
			return fmt.Errorf("anonymous access to %s is unknown: %w", subject, err)
		}
	}
	return nil
}

func (d *Daemon) readableNamespaces(user string) (gateway.ReadAccess, bool) {
	if d.nats == nil {
		return gateway.ReadAccess{}, false
	}
	reads, known := d.nats.ReadAccess(user)
	return gateway.ReadAccess(reads), known
}

const clusterHeader = "Coordd-Cluster"

// isReadinessOfOtherCluster reports whether a readiness check names another cluster than the one
// that the response reports, so that a load balancer can drop the node. The other pages ignore the
// header: a failed liveness probe would restart the node, and a failed scrape would hide it.
func isReadinessOfOtherCluster(r *http.Request, response http.Header) bool {
	differs := func(named string) bool { return named != response.Get(clusterHeader) }
	return path.Clean("/"+r.URL.Path) == "/readyz" && slices.ContainsFunc(r.Header[clusterHeader], differs)
}

// withAPI routes API requests to the gateway and all other requests to next.
func (d *Daemon) withAPI(next http.Handler) http.Handler {
	proxies := d.trustedProxies()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		api := d.api.Load()
		switch {
		case !gateway.Serves(r):
			if api != nil { // a client whose first request waits learns its cluster from /livez
				api.ReportCluster(w.Header())
			}
			if isReadinessOfOtherCluster(r, w.Header()) {
				http.Error(w, "not ready: this node does not belong to the cluster in "+clusterHeader,
					http.StatusServiceUnavailable)
				return
			}
			next.ServeHTTP(w, r)
		case api == nil:
			gateway.Unavailable(w, r, d.cfg.HTTPOrigins, "this node is still loading its state")
		case d.svc.NATSYielded() != nil: // the other cluster would execute the request
			gateway.Unavailable(w, r, d.cfg.HTTPOrigins, "another cluster serves this node's NATS subjects; see /readyz")
		default:
			api.ServeHTTP(w, resolveCaller(proxies, r))
		}
	})
}
