package natsserver

import (
	"crypto/tls"

	"github.com/nats-io/nats-server/v2/server"
)

// routeTLSSeconds is the TLS handshake timeout for routes.
const routeTLSSeconds = 5

// secureRoutes sets the TLS configuration of routes in opts and in routeAuth. nil disables TLS.
func (s *Server) secureRoutes(opts *server.Options, cfg *tls.Config) {
	opts.Cluster.TLSConfig = cfg
	opts.Cluster.TLSTimeout = routeTLSSeconds
	s.routeAuth.tls.Store(cfg)
}

// SetRouteTLS sets the TLS configuration of new routes; nil disables TLS. Existing routes stay
// open. nats-server accepts either TLS or plaintext routes, so all members must switch within the
// route retry interval of one second.
func (s *Server) SetRouteTLS(cfg *tls.Config) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.reload("failed to set route TLS", func(next *server.Options) { s.secureRoutes(next, cfg) }); err != nil {
		return err
	}
	s.cfg.RouteTLS = cfg
	return nil
}

// RouteTLS reports whether new routes use TLS.
func (s *Server) RouteTLS() bool { return s.routeAuth.tls.Load() != nil }
