package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/pkg/client"
)

// readyInterval is how often Ready runs the readiness checks.
const readyInterval = 10 * time.Millisecond

// ErrStopped is returned by [Server.Ready] and [Server.Client] once the node is stopping or has
// failed.
var ErrStopped = errors.New("node is stopped")

// Server is a running node. Its methods are safe for concurrent use.
type Server struct {
	node       *daemon.Daemon
	registerer prometheus.Registerer // may be nil

	running context.Context // canceled with ErrStopped when the shutdown begins
	stop    context.CancelCauseFunc
	abort   context.CancelFunc // makes the shutdown skip its waits

	done    chan struct{}
	failure error // set before done is closed
	stopErr error // set before done is closed

	mu      sync.Mutex
	clients map[**client.Client]struct{} // open clients; nil once the shutdown has taken them
}

// Start starts a node. It returns once the node has loaded its data directory and opened its ports,
// without waiting for other members; see [Server.Ready]. ctx applies only to the startup: the node
// runs until [Server.Stop] or a failure.
//
// If another node uses the data directory, the error matches
// [github.com/coordd/coordd/pkg/raft/storage/badgerlog.ErrInUse].
//
// The only member of a cluster first probes the addresses in Peers and Join, for at most five
// seconds. If the node must yield to a cluster there, the error of Start, or later of [Server.Err],
// matches [github.com/coordd/coordd/pkg/raft/node.ErrOtherCluster].
func Start(ctx context.Context, cfg Config) (*Server, error) {
	s, err := newServer(ctx, &cfg)
	if err != nil {
		if cfg.Transport != nil {
			err = errors.Join(err, cfg.Transport.Close(context.WithoutCancel(ctx)))
		}
		return nil, fmt.Errorf("failed to start coordd: %w", withFieldNames(err))
	}
	if err := s.node.Start(ctx); err != nil {
		s.release()
		return nil, fmt.Errorf("failed to start coordd: %w", withFieldNames(err))
	}
	graceful, abort := context.WithCancel(context.Background())
	s.running, s.stop = context.WithCancelCause(context.Background())
	s.abort = abort
	go s.run(graceful)
	return s, nil
}

// newServer validates the configuration and registers the metrics. It opens no file or port.
func newServer(ctx context.Context, cfg *Config) (*Server, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	settings, err := cfg.resolve()
	if err != nil {
		return nil, err
	}
	log := cfg.Logger
	if log == nil {
		log = hclog.NewNullLogger()
	}
	s := &Server{node: daemon.Embed(*settings, log, cfg.Transport), registerer: cfg.Registerer,
		done: make(chan struct{}), clients: make(map[**client.Client]struct{})}
	if s.registerer != nil {
		if err := s.registerer.Register(s.node.Collector()); err != nil {
			return nil, fmt.Errorf("failed to register metrics: %w; "+
				"if nodes share a registry, label each with prometheus.WrapRegistererWith", err)
		}
	}
	return s, nil
}

// run waits for Stop or a failure, and then shuts the node down.
func (s *Server) run(graceful context.Context) {
	defer close(s.done)
	defer s.abort()
	s.failure = withFieldNames(s.node.Wait(s.running))
	if s.failure != nil {
		s.stop(fmt.Errorf("%w: %w", ErrStopped, s.failure))
	}
	closed := s.closeClients()
	if s.failure == nil { // the clients need the node to release their locks
		select {
		case <-closed:
		case <-graceful.Done():
		}
	}
	s.stopErr = withFieldNames(s.node.Stop(graceful, s.failure))
	s.release()
	<-closed
}

// release waits for the node's files and ports to close, and unregisters its metrics.
func (s *Server) release() {
	s.node.WaitReleased()
	if s.registerer != nil {
		s.registerer.Unregister(s.node.Collector())
	}
}

// Ready waits until the node passes the checks of /readyz: the node is a member, has caught up, and
// reaches a leader with a quorum. If ctx is done first, the error names the check that failed.
func (s *Server) Ready(ctx context.Context) error {
	tick := time.NewTicker(readyInterval)
	defer tick.Stop()
	var failed error
	for s.running.Err() == nil {
		err := s.node.CheckReady(ctx)
		if err == nil {
			return nil
		}
		if failed == nil || ctx.Err() == nil { // an interrupted check does not report the reason
			failed = err
		}
		select {
		case <-tick.C:
		case <-s.running.Done():
		case <-ctx.Done():
			return fmt.Errorf("node is not ready: %v: %w", withFieldNames(failed), ctx.Err())
		}
	}
	return context.Cause(s.running)
}

// Handler returns the node's HTTP API, web console, /livez, /readyz and /metrics. To mount the
// handler below a path, use [http.StripPrefix].
//
// The handler authenticates callers only if the "nats-users" setting or an external NATS server
// requires it. TLS and the check of the Host header are left to the program's HTTP server. That
// server must allow long requests, because callers wait for locks and stream events. These
// requests end when [http.Server.Shutdown] is called, and the node keeps running.
//
// The API treats an Authorization header as a coordd login, and rejects an unknown bearer token even
// without "nats-users". Middleware that consumes the header must delete or replace it.
func (s *Server) Handler() http.Handler { return s.node.Handler() }

// Stop shuts the node down gracefully. It closes the clients from [Server.Client], which releases
// their locks, transfers leadership, and closes the node's ports and files. The node remains a
// member of the cluster, unless "leave-on-stop" is set.
//
// If ctx is done first, the node skips the remaining waits, and Stop returns the context's error
// without waiting for [Server.Done]. No acknowledged write is lost. If the node has failed, Stop
// returns the cause. Stop may be called more than once.
func (s *Server) Stop(ctx context.Context) error {
	s.stop(ErrStopped)
	select {
	case <-s.done:
	case <-ctx.Done():
		s.abort()
	}
	select {
	case <-s.done:
		return errors.Join(s.failure, s.stopErr)
	default:
		return fmt.Errorf("stopped waiting for the node to shut down: %w", ctx.Err())
	}
}

// Done returns a channel that is closed when the node has released its files and ports, after
// [Server.Stop] or after a failure, such as a disk error.
func (s *Server) Done() <-chan struct{} { return s.done }

// Err returns the failure that stopped the node. It returns nil until [Server.Done] is closed, and
// if [Server.Stop] stopped the node.
func (s *Server) Err() error {
	select {
	case <-s.done:
		return s.failure
	default:
		return nil
	}
}
