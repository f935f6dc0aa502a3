package daemon

import (
	"context"
	"net/http"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/files"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/natsconn"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/natsserver/access"
)

// requiredTokenLength is how short a token of the console's files may be: one that was drawn is longer.
const requiredTokenLength = 16

// startAPI makes the gateway of the HTTP API. It connects to nothing before somebody asks.
func (d *Daemon) startAPI() error {
	tokens, err := d.cfg.LoadTokens()
	if err != nil {
		return err
	}
	api := gateway.New(gateway.Config{Connect: d.ConnectAs, Node: d.cfg.Name, Home: d.defaultNamespace, SubjectPrefix: d.cfg.SubjectPrefix, Origins: d.cfg.HTTPOrigins,
		MaxLong: d.httpConns.limit * maxLong / maxHTTPConns, CutOff: d.svc.CutOff, Cluster: d.svc.Cluster,
		Applied:  d.svc.Applied,
		NoQuorum: d.watchQuorum(), CheckSession: d.svc.CheckSession, Timeout: d.clusterTimeout(),
		SessionEvents: d.sessionEvents, Version: Version, Logger: d.log.Named("api"), Observer: d.metrics.HTTP()})
	api.SetTokens(tokens)
	d.api.Store(api)
	d.metrics.KnowRoutes(gateway.Routes())
	return nil
}

func (d *Daemon) sessionEvents(ctx context.Context, ns string, session uint64) (gateway.SessionEvents, error) {
	found, err := d.svc.SessionEvents(ctx, ns, session)
	return gateway.SessionEvents(found), err
}

// LoadTokens reads the files of tokens: one on each line, behind # nothing counts.
func (c *Config) LoadTokens() (*gateway.Tokens, error) {
	readers, err := readTokens("console-token-file", c.ConsoleTokenFile)
	if err != nil {
		return nil, err
	}
	operators, err := readTokens("console-operator-token-file", c.ConsoleOperatorTokenFile)
	return gateway.NewTokens(readers, operators), err
}

func readTokens(setting, path string) (tokens []string, err error) {
	if path == "" {
		return nil, nil
	}
	text, err := access.ReadSecret(path)
	if err != nil {
		return nil, Errorf(setting, "%w", err)
	}
	for line := range strings.Lines(string(files.DecodeText(text))) {
		line, _, _ = strings.Cut(line, "#")
		for _, token := range natsconn.SplitList(line) {
			if len(token) < requiredTokenLength {
				return nil, Errorf(setting, "%s has a token of %d characters: use %d or more, as `openssl rand -hex 16` makes them", path, len(token), requiredTokenLength)
			}
			tokens = append(tokens, token)
		}
	}
	if len(tokens) == 0 {
		return nil, Errorf(setting, "%s has no token", path)
	}
	return tokens, nil
}

// completeAPI checks what the API is told.
func (c *Config) completeAPI() error {
	for i, origin := range c.HTTPOrigins {
		origin = strings.ToLower(strings.TrimSuffix(strings.TrimSpace(origin), "/"))
		if !gateway.CheckOrigin(origin) {
			return Errorf("http-origins", "%q is not the origin of a page, such as https://ops.example.org", c.HTTPOrigins[i])
		}
		c.HTTPOrigins[i] = origin
	}
	if _, err := ParseTrustedProxies(c.HTTPTrustedProxies); err != nil {
		return err
	}
	_, err := c.LoadTokens()
	return err
}

// ConnectAs connects to NATS as somebody who came by HTTP: NATS says who it is and what it may do. Holders of the console's tokens are
// users of their own at the embedded server, and the node itself at any other.
func (d *Daemon) ConnectAs(who gateway.Login, opts ...nats.Option) (*nats.Conn, error) {
	if d.nats != nil {
		inner := ""
		switch who.Role {
		case gateway.Reader:
			inner = natsserver.ReaderUser
		case gateway.Operator:
			inner = natsserver.OperatorUser
		}
		return d.nats.ConnectAs(who.User, who.Password, inner, opts...)
	}
	login, urls := d.cfg.NATSLogin, d.cfg.NATSExternal
	if who.Role == gateway.User {
		// Without the node's certificate, by which a server may know the node, and without a name and password in the URL, which would
		// go before the caller's own.
		login, urls = NATSLogin{CAFile: login.CAFile}, natsconn.WithoutUsers(urls)
		if who.User != "" {
			login.User, login.Password = who.User, who.Password
		}
	}
	own, err := login.Options()
	if err != nil {
		return nil, err
	}
	return nats.Connect(urls, append(own, opts...)...)
}

// defaultNamespace is the namespace that a user means who names none.
func (d *Daemon) defaultNamespace(user string) string {
	if d.nats == nil {
		return ""
	}
	return d.nats.Home(user)
}

// RequiresLogin reports whether NATS asks clients who they are. Then the API needs no certificate beside.
func (c *Config) RequiresLogin() bool {
	l := c.NATSLogin
	l.CAFile = "" // that is about the server
	return c.NATSUsers != "" || c.NATSExternal != "" && (!l.isZero() || natsconn.WithoutUsers(c.NATSExternal) != c.NATSExternal)
}

// withAPI serves the API, and everything else by next.
func (d *Daemon) withAPI(next http.Handler) http.Handler {
	proxies, _ := ParseTrustedProxies(d.cfg.HTTPTrustedProxies) // completeAPI has validated them
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		api := d.api.Load()
		switch {
		case !gateway.Serves(r):
			next.ServeHTTP(w, r)
		case api == nil:
			gateway.Loading(w, r, d.cfg.HTTPOrigins)
		default:
			api.ServeHTTP(w, proxies.resolve(r))
		}
	})
}
