package natsserver

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// NodeUser is the reserved user name with which a node connects to its embedded server. It is valid
// only for in-process connections.
const NodeUser = "coordd"

// ReaderUser and OperatorUser are the in-process users for console tokens. Their names are not
// valid in a users file, so they cannot collide with other users.
const (
	ReaderUser   = "coordd=reader"
	OperatorUser = "coordd=operator"
)

// authTimeout is how long a client has to send its login. The wait for a bcrypt comparison does not
// count.
const authTimeout = 10 * time.Second

// InboxPrefix returns the prefix of a user's private inboxes, to which no other user may subscribe.
// user is the user name, or the public key of an NKey user.
func InboxPrefix(user string) string { return "_INBOX." + user }

// StoppingSubject is the subject on which the preStop hook of a pod publishes its member's name.
const StoppingSubject = "coord.hook.v1.stopping"

// Access defines the clients of the embedded server and their permissions. Either Users or Operator
// is set.
type Access struct {
	Users []User

	// Operator holds the claims of the trusted NATS operator, and Accounts maps each account's
	// public key to its JWT. In this mode, users present account-signed credentials that contain
	// their permissions.
	Operator *jwt.OperatorClaims
	Accounts map[string]string
	// NodeCredentials is the path of the node's own credentials. NodeAccount is the account that
	// signed them. Clients connect to coordd through this account.
	NodeCredentials string
	NodeAccount     string

	Warnings []string // likely mistakes in the users file, to be logged
}

// User is a client of the embedded server.
type User struct {
	Name     string // empty for an NKey user
	Password string // plaintext or bcrypt hash
	NKey     string // public key

	CertificateNames []string // from certlogin.ParseName; replaces Password

	Publish, Subscribe []string // allowed subjects, with wildcards; Subscribe must not be empty

	Namespaces       []string   // as in the users file
	DefaultNamespace string     // as in the users file; may be empty
	InProcessOnly    bool       // Password is not used
	Reads            ReadAccess // a summary of Publish
}

// ReadAccess describes the namespaces that a user may read.
type ReadAccess struct {
	Namespaces []string // "*" stands for all
	SomeNames  bool     // the user may read only certain names
}

var errAccessKind = errors.New(
	"nats server: changing the authentication mode, operator or node account requires a restart")

// newSecret generates the password of NodeUser, which changes on every start.
func newSecret() string { return rand.Text() }

// apply sets the users or the operator in the server's options.
func (a *Access) apply(opts *server.Options, secret string) error {
	if a.Operator != nil {
		accounts := &server.MemAccResolver{}
		for key, token := range a.Accounts {
			if err := accounts.Store(key, token); err != nil {
				return fmt.Errorf("nats server: account %s: %w", key, err)
			}
		}
		opts.TrustedOperators = []*jwt.OperatorClaims{a.Operator}
		opts.AccountResolver = accounts
		return nil
	}
	inside := map[string]struct{}{jwt.ConnectionTypeInProcess: {}}
	opts.Users = []*server.User{{Username: NodeUser, Password: secret, AllowedConnectionTypes: inside}}
	opts.Nkeys = nil
	opts.JetStreamDomain = natsconn.LookupDomain
	opts.AlwaysEnableNonce = true // a reload may add NKey users
	opts.AuthTimeout = authTimeout.Seconds()
	// By default, the server pings a client 2 s after it has sent its login, even if the login still
	// waits for its comparison. nats.go then fails the attempt, whatever its timeout.
	opts.DisableShortFirstPing = true
	for _, u := range a.Users {
		if len(u.Subscribe) == 0 {
			return fmt.Errorf(
				"nats server: user %s%s has no subscribe permissions, which NATS would treat as unrestricted",
				u.Name, u.NKey)
		}
		publish := append(slices.Clone(u.Publish), natsconn.NamespacesSubject(cmp.Or(u.Name, u.NKey)))
		permissions := &server.Permissions{Publish: &server.SubjectPermission{Allow: publish},
			Subscribe: &server.SubjectPermission{Allow: u.Subscribe}}
		// logins.Check also admits a certificate user from the network, but never by password.
		if u.InProcessOnly || len(u.CertificateNames) > 0 {
			opts.Users = append(opts.Users, &server.User{
				Username:               u.Name,
				Password:               secret,
				Permissions:            permissions,
				AllowedConnectionTypes: inside,
			})
		} else if u.NKey != "" {
			opts.Nkeys = append(opts.Nkeys, &server.NkeyUser{Nkey: u.NKey, Permissions: permissions})
		} else {
			opts.Users = append(opts.Users, &server.User{
				Username:    u.Name,
				Password:    u.Password,
				Permissions: permissions,
			})
		}
	}
	return nil
}

// Access returns the users or the operator in force, or nil. The caller must not modify the result.
func (s *Server) Access() *Access {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg.Access
}

// SetAccess replaces the users, or the operator's accounts. Clients that are still authorized stay
// connected with their new permissions; the server disconnects the others.
func (s *Server) SetAccess(a *Access) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.cfg.Access
	if old == nil || a == nil || (old.Operator == nil) != (a.Operator == nil) {
		return errAccessKind
	}
	if a.Operator != nil && (a.Operator.Subject != old.Operator.Subject || a.NodeAccount != old.NodeAccount) {
		return errAccessKind
	}
	next := s.opts.Clone()
	if err := a.apply(next, s.secret); err != nil {
		return err
	}
	if a.Operator != nil { // keep the original claims, because the server compares them by value
		next.TrustedOperators = s.opts.TrustedOperators
	}
	keep := next.Clone()
	s.logins.set(next, a)
	if err := s.reloadOptions(next); err != nil {
		s.logins.set(s.opts, old)
		return fmt.Errorf("nats server: failed to reload users: %w", err)
	}
	s.cfg.Access = a
	s.opts = keep
	return nil
}

// nodeOptions returns the credentials of the node's own connection.
func (s *Server) nodeOptions() []nats.Option {
	switch a := s.cfg.Access; {
	case a == nil:
		return nil
	case a.Operator != nil:
		return []nats.Option{nats.UserCredentials(a.NodeCredentials)}
	}
	return []nats.Option{nats.UserInfo(NodeUser, s.secret)}
}

// ClientOptions returns the options of an in-process connection with the node's own permissions.
func (s *Server) ClientOptions() []nats.Option {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append(s.nodeOptions(), nats.InProcessServer(lazyDeadlines{loginConnProvider{s.srv}}))
}

// ConnectAs opens an in-process connection, either with a user name and password or, if inner is
// set, as that internal user.
func (s *Server) ConnectAs(user, password, inner string, opts ...nats.Option) (*nats.Conn, error) {
	s.mu.Lock()
	access := s.cfg.Access
	s.mu.Unlock()
	own := []nats.Option{nats.InProcessServer(lazyDeadlines{loginConnProvider{s.srv}})}
	switch {
	case inner == "" && user != "":
		own = append(own, nats.UserInfo(user, password))
	case inner == "" || access == nil:
	case access.Operator != nil:
		own = append(own, s.nodeOptions()...)
	default:
		own = append(own, nats.UserInfo(inner, s.secret))
	}
	return s.logIn(append(own, opts...))
}

// ReadAccess returns the namespaces that a user may read. It reports false if JWTs carry the
// permissions.
func (s *Server) ReadAccess(user string) (ReadAccess, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.cfg.Access
	if a == nil {
		return ReadAccess{Namespaces: []string{"*"}}, true
	}
	for _, u := range a.Users {
		if u.Name == user && user != "" {
			return u.Reads, true
		}
	}
	return ReadAccess{}, false
}

// account returns the NATS account of the node's connection. All client requests arrive through
// this account.
func (s *Server) account() *server.Account {
	if a := s.cfg.Access; a != nil && a.Operator != nil {
		if account, err := s.srv.LookupAccount(a.NodeAccount); err == nil {
			return account
		}
	}
	return s.srv.GlobalAccount()
}
