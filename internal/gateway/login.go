package gateway

import (
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// Role is whom a connection to NATS is made as.
type Role int

// The roles.
const (
	User     Role = iota // with the name and password of the caller; both empty: with none
	Reader               // whoever has a token of --console-token-file
	Operator             // whoever has one of --console-operator-token-file
)

// Login is who asks.
type Login struct {
	Role           Role
	User, Password string
}

// Tokens are texts that stand for a role. They are kept as hashes, and compared in the same time whatever they are.
type Tokens struct{ readers, operators [][sha256.Size]byte }

// NewTokens takes the tokens of both files.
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

func (t *Tokens) role(token string) (r Role, ok bool) {
	if t == nil {
		return User, false
	}
	sum := sha256.Sum256([]byte(token))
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

// unauthorized refuses somebody who did not say who it is, or not truly.
func (c *call) unauthorized(format string, args ...any) error {
	// The browser would ask the user by itself for a page's script too, which does that better.
	if mode := c.r.Header.Get("Sec-Fetch-Mode"); mode == "" || mode == "navigate" {
		c.w.Header().Set("WWW-Authenticate", `Basic realm="coordd", charset="UTF-8"`)
	}
	e := refuse(coorddv1.CodeDenied, format, args...)
	e.status = http.StatusUnauthorized
	return e
}

// howToLogIn is said to whoever has no name and password.
const howToLogIn = "give the name and password of a NATS user (curl -u NAME:PASSWORD); users with an nkey or credentials have no password: " +
	"give them one of their own in --nats-users, or let them speak NATS"

// readLogin reads who says to ask. Whether it is true NATS finds out.
func (c *call) readLogin() (Login, error) {
	header := c.r.Header.Get("Authorization")
	scheme, rest, _ := strings.Cut(header, " ")
	switch {
	case header == "":
		return Login{}, nil
	case strings.EqualFold(scheme, "Basic"):
		user, password, ok := c.r.BasicAuth()
		if !ok || user == "" {
			return Login{}, c.unauthorized("the Authorization header is not that of Basic authentication: %s", howToLogIn)
		}
		return Login{User: user, Password: password}, nil
	case strings.EqualFold(scheme, "Bearer"):
		role, ok := c.g.tokens.Load().role(strings.TrimSpace(rest))
		if !ok {
			if !c.g.callers.failed(c.r.RemoteAddr) {
				return Login{}, tooManyTries()
			}
			return Login{}, c.unauthorized("the token is none of this node's --console-token-file and --console-operator-token-file")
		}
		return Login{Role: role}, nil
	}
	return Login{}, c.unauthorized("the Authorization header is neither Basic nor Bearer: %s", howToLogIn)
}

// SetTokens replaces the tokens that are taken in place of a name and password.
func (g *Gateway) SetTokens(t *Tokens) { g.tokens.Store(t) }
