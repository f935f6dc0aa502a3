package gateway

import (
	"crypto/sha256"
	"crypto/subtle"
	"maps"
	"net/http"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/audit"
)

// Role selects the identity of a login's NATS connection.
type Role int

// User, Reader and Operator are the roles. Operator has all permissions of Reader.
const (
	User     Role = iota // the caller's name and password; anonymous if both are empty
	Reader               // a token from --console-token-file
	Operator             // a token from --console-operator-token-file
)

// Login identifies the sender of a request.
type Login struct {
	Role           Role
	User, Password string
	Certificate    bool // a verified client certificate replaces Password
}

// Tokens maps console tokens to roles. It stores only hashes, and compares them in constant time.
type Tokens struct{ readers, operators [][sha256.Size]byte }

// NewTokens returns the Tokens for the given reader and operator tokens.
func NewTokens(readers, operators []string) *Tokens {
	t := new(Tokens)
	for _, s := range readers {
		t.readers = append(t.readers, sha256.Sum256([]byte(s)))
	}
	for _, s := range operators {
		t.operators = append(t.operators, sha256.Sum256([]byte(s)))
	}
	return t
}

func (t *Tokens) empty() bool { return t == nil || len(t.readers)+len(t.operators) == 0 }

// files returns the flags of the token files that this node has. Each such file holds a token.
func (t *Tokens) files() string {
	var flags []string
	if t != nil && len(t.readers) > 0 {
		flags = append(flags, "--console-token-file")
	}
	if t != nil && len(t.operators) > 0 {
		flags = append(flags, "--console-operator-token-file")
	}
	return strings.Join(flags, " or ")
}

// role returns the role of a token, given its hash.
func (t *Tokens) role(sum [sha256.Size]byte) (r Role, ok bool) {
	if t == nil {
		return User, false
	}
	has := func(list [][sha256.Size]byte) (found bool) {
		for i := range list {
			found = subtle.ConstantTimeCompare(list[i][:], sum[:]) == 1 || found
		}
		return found
	}
	reads, operates := has(t.readers), has(t.operators)
	switch {
	case operates:
		return Operator, true
	case reads:
		return Reader, true
	}
	return User, false
}

// unauthorized rejects a request whose login is missing or wrong.
func (c *call) unauthorized(format string, args ...any) error {
	// Omit the challenge, which would open the browser's login dialog on top of the page's own
	// login form.
	if !fromPageScript(c.r.Header) {
		c.w.Header().Set("WWW-Authenticate", `Basic realm="coordd", charset="UTF-8"`)
	}
	e := reject(coorddv1.CodeDenied, format, args...)
	e.status = http.StatusUnauthorized
	return e
}

// wrongLogin rejects a request whose login NATS has rejected.
func (c *call) wrongLogin() error {
	if c.login == (Login{}) {
		return c.unauthorized("authentication required: %s", loginAdvice)
	}
	return c.unauthorized("authentication failed for user %q: check the name and the password (%s)",
		c.login.User, LoginLimits)
}

// fromPageScript reports whether a script in a browser sent a request. Node's fetch also sends
// Sec-Fetch-Mode, but only browsers send Sec-Fetch-Site, and only over TLS or to the loopback
// address.
func fromPageScript(h http.Header) bool {
	if h.Get("Sec-Fetch-Site") != "" {
		return h.Get("Sec-Fetch-Mode") != "navigate"
	}
	return strings.Contains(h.Get("User-Agent"), "Gecko") && !strings.Contains(h.Get("Accept"), "text/html")
}

// TokenUser is the user of a login whose password is a NATS token or a bearer JWT.
const TokenUser = "@token"

// LoginLimits explains why NATS may reject a user that can log in with a NATS client.
const LoginLimits = "NKey and JWT users have no password, and need a password user or a bearer JWT for HTTP"

// loginAdvice is the advice for a request without valid credentials.
const loginAdvice = "send the name and password of a NATS user (curl -u NAME:PASSWORD), " +
	"or a NATS token or bearer JWT (curl -u @token:TOKEN); " + LoginLimits + "; " +
	"a certificate user must send its certificate, with any intermediates, from a CA that this node trusts"

// bearerToken returns the bearer token in the Authorization header, if any.
func bearerToken(r *http.Request) (token string, ok bool) {
	scheme, rest, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.TrimSpace(rest), strings.EqualFold(scheme, "Bearer")
}

// readLogin reads the request's login. It checks a console token; NATS checks a password later.
// The advice names the credentials that the route accepts.
func (c *call) readLogin(advice string) (Login, error) {
	header := c.r.Header.Get("Authorization")
	scheme, _, _ := strings.Cut(header, " ")
	token, isBearer := bearerToken(c.r)
	switch {
	case header == "":
		return Login{}, nil
	case strings.EqualFold(scheme, "Basic"):
		user, password, ok := c.r.BasicAuth()
		if !ok || user == "" {
			return Login{}, c.unauthorized("malformed Basic credentials in the Authorization header: %s", advice)
		}
		return Login{User: user, Password: password}, nil
	case isBearer:
		tokens := c.g.tokens.Load()
		role, ok := tokens.role(sha256.Sum256([]byte(token)))
		// Only a JWT goes to NATS, because any other text may be a console token of another node.
		if h := c.g.cfg.Health; !ok && strings.HasPrefix(token, "eyJ") && c.route != nil && h != nil && h().HasUsers {
			return Login{User: TokenUser, Password: token}, nil
		}
		if !ok {
			if !c.g.callers.wrongToken(c.r.RemoteAddr, token) {
				return Login{}, errTooManyFailures
			}
			if tokens.empty() {
				return Login{}, c.unauthorized("invalid token: this node has no token file: %s", advice)
			}
			return Login{}, c.unauthorized("invalid token: not listed in this node's %s", tokens.files())
		}
		return Login{Role: role}, nil
	}
	return Login{}, c.unauthorized("unsupported authorization scheme (must be Basic or Bearer): %s", advice)
}

// SetTokens replaces the console tokens after a reload, and cancels the waiting and streaming
// requests of tokens that lost their role. The users may have changed too, so it also expires
// cached login rejections.
func (g *Gateway) SetTokens(t *Tokens) {
	previous := g.tokens.Swap(t)
	if previous != nil && g.cfg.Audit != nil {
		audit.RecordChanges(g.cfg.Audit, "tokens reloaded", previous.roles(), t.roles())
	}
	g.bearers.check(t)
	g.ExpireRejections()
}

// ExpireRejections expires the cached login rejections, so that changed users can log in at once.
func (g *Gateway) ExpireRejections() {
	g.reloads.Add(1)
	g.callers.mu.Lock()
	defer g.callers.mu.Unlock()
	g.callers.failures.expireRejections()
}

// AuthorizeMetrics reports whether a request for metrics or profiles has a console token, and sends
// an error if not. The error also names the alternative to a token, unless that is empty. The
// metrics aggregate all namespaces. Both token roles may read every namespace, but a NATS user may
// not, so a password is never sufficient.
func (g *Gateway) AuthorizeMetrics(w http.ResponseWriter, r *http.Request, alternative string) bool {
	g.ReportCluster(w.Header())
	advice := "send a bearer token from " + g.tokens.Load().files()
	if alternative != "" {
		advice += ", or " + alternative
	}
	c := &call{g: g, w: w, r: r, ctx: r.Context()}
	login, err := c.readLogin(advice)
	switch {
	case err != nil:
	case login.Role != User:
		return true
	case login.User == "":
		err = c.unauthorized("authentication required: %s", advice)
	default:
		err = reject(coorddv1.CodeDenied, "NATS users cannot read metrics: %s", advice)
	}
	maps.Copy(w.Header(), safeHeaders)
	if w.Header().Get("WWW-Authenticate") != "" {
		w.Header().Set("WWW-Authenticate", `Bearer realm="coordd"`)
	}
	writeError(w, err)
	c.audit(codeOf(err), err)
	return false
}
