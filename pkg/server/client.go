package server

import (
	"context"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/pkg/client"
)

// Client returns a new client that is connected to the node in process, or to the node's external
// NATS server. The client has the node's own permissions. Requests reach the leader from any
// member, and the node need not be ready yet.
//
// The client does not fail over to another node: the node closes its clients when it stops.
func (s *Server) Client(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	if err := context.Cause(s.running); err != nil {
		return nil, err
	}
	url, own, err := s.node.ClientOptions()
	if err != nil {
		return nil, withFieldNames(err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.running, cancel)()
	// The connection's handlers are created before the client, so they identify it by this variable.
	var c *client.Client
	c, err = client.Connect(ctx, url, slices.Concat(
		[]client.Option{client.WithSubjectPrefix(s.node.Config().SubjectPrefix), client.WithNATSOptions(own...)},
		opts, []client.Option{client.WithNATSOptions(s.watchConnection(&c))})...)
	switch {
	case err == nil && s.track(&c):
		return c, nil
	case err == nil:
		_ = c.Close() // cannot fail without a session
	case s.running.Err() == nil:
		return nil, err
	}
	return nil, context.Cause(s.running)
}

// watchConnection returns an option that extends the caller's handlers. The server forgets a client
// that the caller closes. A client that loses its stopping node fails at once instead of retrying.
func (s *Server) watchConnection(c **client.Client) nats.Option {
	return func(o *nats.Options) error {
		closed, disconnected := o.ClosedCB, o.DisconnectedErrCB
		o.ClosedCB = func(nc *nats.Conn) {
			s.mu.Lock()
			if s.running.Err() == nil { // otherwise the client itself may still be open
				delete(s.clients, c)
			}
			s.mu.Unlock()
			if closed != nil {
				closed(nc)
			}
		}
		o.DisconnectedErrCB = func(nc *nats.Conn, err error) {
			if disconnected != nil {
				disconnected(nc, err)
			}
			if s.running.Err() != nil {
				nc.Close()
			}
		}
		return nil
	}
}

// track records an open client. It returns false if the shutdown has begun.
func (s *Server) track(c **client.Client) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clients == nil {
		return false
	}
	s.clients[c] = struct{}{}
	return true
}

// closeClients closes all clients in the background. The channel is closed when they are done.
func (s *Server) closeClients() <-chan struct{} {
	s.mu.Lock()
	clients := s.clients
	s.clients = nil
	s.mu.Unlock()
	var closing sync.WaitGroup
	for c := range clients {
		closing.Go(func() {
			if err := (*c).Close(); err != nil {
				s.node.Logger().Warn("failed to close a client; its locks remain until its session expires", "error", err)
			}
		})
	}
	done := make(chan struct{})
	go func() {
		closing.Wait()
		close(done)
	}()
	return done
}
