package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/natsconn"
)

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
	if caller.Role == gateway.User {
		opts = append(opts, d.followNode)
	}
	return d.dialAs(context.Background(), d.cfg.NATSExternal, caller, opts...)
}

// dialAs connects to external NATS for a caller, without the node's certificate if possible.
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
	switch {
	case err == nil || !requested.Load() || errors.Is(err, nats.ErrAuthorization):
		return nc, err
	case !d.cfg.HasTLS() || caller.Role != gateway.User:
		return nil, fmt.Errorf("NATS requires a client certificate: %w", err)
	case d.conn.Opts.UserInfo == nil && d.conn.Opts.SignatureCB == nil && !strings.Contains(d.cfg.NATSExternal, "@"):
		return nil, errCertificateLogsIn // the node has no other login
	}
	return natsconn.Dial(ctx, urls, slices.Concat(own, opts, []nats.Option{d.vouch}))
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
				d.delayClientProbe(r)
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
