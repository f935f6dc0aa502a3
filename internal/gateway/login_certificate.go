package gateway

import (
	"context"
	"net/http"
	"sync"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// ErrStaleCertificate means that a connection has outlived the validity of its client certificate.
// The error is temporary, because the caller may already have a new certificate.
var ErrStaleCertificate error = reject(coorddv1.CodeNotLeader,
	"the client certificate of this connection has expired or is no longer accepted: reconnect with a current one")

// CertificateLogin is the user that a client certificate identifies. The zero value means no login.
type CertificateLogin struct {
	User    string
	Expires time.Time
}

// readCertificateLogin sets the login of a request without an Authorization header from its client
// certificate, if there is one.
func (c *call) readCertificateLogin() error {
	if len(c.r.Header["Authorization"]) > 0 || c.g.cfg.CertificateLogin == nil {
		return nil
	}
	login, err := c.g.cfg.CertificateLogin(c.r)
	if err == nil {
		c.login = Login{User: login.User, Certificate: login.User != ""}
		return nil
	}
	requestReconnect(c.w)
	if err == ErrStaleCertificate {
		return err
	}
	c.login.Certificate = true // for the audit log
	return c.unauthorized("authentication failed for the client certificate: %v", err)
}

// requestReconnect closes the connection after the response, because only a new connection can
// present another certificate.
func requestReconnect(w http.ResponseWriter) { w.Header().Set("Connection", "close") }

// Reconnect responds with ErrStaleCertificate, and closes the connection.
func Reconnect(w http.ResponseWriter, r *http.Request, origins []string) {
	requestReconnect(w)
	if !Serves(r) {
		writeError(w, ErrStaleCertificate)
		return
	}
	g := &Gateway{cfg: Config{Origins: origins}}
	g.unavailable(w, r, ErrStaleCertificate)
}

// certificateCalls tracks the long requests that authenticated with a certificate. All certificates
// of a user share one NATS connection, so NATS cannot end these requests.
type certificateCalls struct {
	mu  sync.Mutex
	all map[*call]*time.Timer // fires when the certificate expires
}

func (s *certificateCalls) add(c *call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = make(map[*call]*time.Timer)
	}
	s.checkLocked(c) // a reload may have happened since the request authenticated
}

// checkLocked cancels c if its certificate no longer identifies its user, and otherwise schedules
// the next check.
func (s *certificateCalls) checkLocked(c *call) {
	login, err := c.g.cfg.CertificateLogin(c.r)
	if err != nil || login.User != c.login.User {
		c.cancel(ErrStaleCertificate)
		return
	}
	if timer := s.all[c]; timer != nil {
		timer.Reset(time.Until(login.Expires))
		return
	}
	s.all[c] = time.AfterFunc(time.Until(login.Expires), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.all[c] != nil { // after remove, the context may belong to another request
			s.checkLocked(c)
		}
	})
}

func (s *certificateCalls) remove(c *call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if timer := s.all[c]; timer != nil {
		timer.Stop()
		delete(s.all, c)
	}
	if context.Cause(c.ctx) == ErrStaleCertificate {
		requestReconnect(c.w)
	}
}

// RecheckCertificates cancels the waits and streams whose certificates no longer identify their
// users. Call RecheckCertificates after a reload of the users or the CAs.
func (g *Gateway) RecheckCertificates() {
	s := &g.certificates
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.all {
		s.checkLocked(c)
	}
}
