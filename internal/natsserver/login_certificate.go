package natsserver

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// certificateUsers returns the users that list a name of the certificate, and its expiry.
func (l *logins) certificateUsers(chain []*x509.Certificate, now time.Time) ([]string, time.Time, error) {
	id, err := l.trust().Verify(chain, now)
	if err != nil {
		return nil, time.Time{}, err
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	var users []string
	for _, name := range id.Names {
		if user, listed := l.userByName[name]; listed && !slices.Contains(users, user) {
			users = append(users, user)
		}
	}
	if len(users) == 0 {
		return nil, time.Time{}, fmt.Errorf("no user in --nats-users lists a name of the certificate: %q", id.Names)
	}
	return users, id.Expires, nil
}

// checkCertificate authenticates a network client as u, and sets the connection deadline in u.
func (l *logins) checkCertificate(c server.ClientAuthentication, u *server.User) error {
	if o := c.GetOpts(); o.Password != "" || o.Nkey != "" {
		return errors.New("the client sent a password or an NKey, but the user has neither")
	}
	state := c.GetTLSConnectionState()
	switch {
	case state == nil:
		return errors.New("the connection does not use TLS")
	case len(state.PeerCertificates) == 0:
		return errors.New("the client sent no certificate, or has none from a CA that this node trusts")
	}
	users, expires, err := l.certificateUsers(state.PeerCertificates, time.Now())
	if err != nil {
		return err
	}
	if !slices.Contains(users, u.Username) {
		return fmt.Errorf("the certificate belongs to user %s", users[0])
	}
	if l.recordDeadline(c, expires) {
		u.ConnectionDeadline = expires
	}
	return nil
}

// recordDeadline reports whether the deadline is new for the connection. nats-server starts a timer
// for each deadline but stops only the last timer, so a deadline from each reload would keep closed
// connections in memory until their certificates expire.
func (l *logins) recordDeadline(c server.ClientAuthentication, deadline time.Time) bool {
	previous, known := l.deadlines.Swap(c.GetID(), deadline)
	if !known {
		// nats-server does not report disconnects. The options are part of the connection's memory.
		deadlines := l.deadlines
		runtime.AddCleanup(c.GetOpts(), func(id uint64) { deadlines.Delete(id) }, c.GetID())
		return true
	}
	return !deadline.Equal(previous.(time.Time))
}

// HasCertificateUsers reports whether any user logs in with a certificate.
func (s *Server) HasCertificateUsers() bool {
	s.logins.mu.RLock()
	defer s.logins.mu.RUnlock()
	return len(s.logins.userByName) > 0
}

// CertificateUser returns the only user that lists a name of the certificate, and its expiry.
// Config.Trust must be set.
func (s *Server) CertificateUser(chain []*x509.Certificate, now time.Time) (string, time.Time, error) {
	users, expires, err := s.logins.certificateUsers(chain, now)
	if err != nil {
		return "", time.Time{}, err
	}
	if len(users) > 1 {
		return "", time.Time{}, fmt.Errorf("the names of the certificate belong to several users: %q", users)
	}
	return users[0], expires, nil
}

// ConnectAsCertificateUser opens an in-process connection for a user from [Server.CertificateUser].
func (s *Server) ConnectAsCertificateUser(user string, opts ...nats.Option) (*nats.Conn, error) {
	return s.ConnectAs(user, s.secret, "", opts...)
}

// RecheckCertificates disconnects the clients whose certificates Config.Trust no longer accepts.
func (s *Server) RecheckCertificates() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.HasCertificateUsers() || !s.srv.Running() {
		return nil
	}
	return s.reload("failed to recheck client certificates", func(*server.Options) {})
}

// requestCertificates makes the listener request a client certificate while certificate users exist.
func (s *Server) requestCertificates(opts *server.Options) {
	base := s.cfg.ClientTLS
	opts.TLSConfig = base.Clone()
	opts.TLSConfig.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		if s.cfg.BeforeHandshake != nil {
			s.cfg.BeforeHandshake()
		}
		if !s.HasCertificateUsers() {
			return base, nil
		}
		cfg := base.Clone()
		s.cfg.Trust().Request(cfg, true)
		return cfg, nil
	}
}
