package natsserver

import (
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// reload applies change to the server's options.
func (s *Server) reload(label string, change func(next *server.Options)) error {
	next := s.opts.Clone()
	change(next)
	keep := next.Clone() // the server modifies the options that it receives
	if err := s.reloadOptions(next); err != nil {
		return fmt.Errorf("nats server: %s: %w", label, err)
	}
	s.opts = keep
	return nil
}

func (s *Server) reloadOptions(next *server.Options) error {
	s.loggingIn.Lock()
	defer s.loggingIn.Unlock()
	return s.srv.ReloadOptions(next)
}

// logIn opens an in-process connection between reloads.
func (s *Server) logIn(opts []nats.Option) (*nats.Conn, error) {
	s.loggingIn.RLock()
	defer s.loggingIn.RUnlock()
	return nats.Connect("", opts...)
}
