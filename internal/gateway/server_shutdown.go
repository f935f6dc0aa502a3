package gateway

import (
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// httpServers ends long requests when their HTTP server shuts down. Server.Shutdown waits for all
// requests without canceling them, and an embedding program calls it while its node still runs.
type httpServers struct {
	field string // see shutdownField

	mu    sync.Mutex
	calls map[*http.Server]map[*call]struct{}
}

func newHTTPServers(log hclog.Logger, field string) *httpServers {
	if shutdownFlag(new(http.Server), field) == nil {
		log.Warn("this version of Go is not fully supported: a long request that arrives during "+
			"http.Server.Shutdown can delay the shutdown; upgrade coordd", "missing_field", field)
	}
	return &httpServers{field: field, calls: make(map[*http.Server]map[*call]struct{})}
}

// serverOf returns the server that received c, or nil if the handler was called directly.
func serverOf(c *call) *http.Server {
	server, _ := c.r.Context().Value(http.ServerContextKey).(*http.Server)
	return server
}

func (s *httpServers) add(c *call) {
	server := serverOf(c)
	if server == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls[server] == nil {
		server.RegisterOnShutdown(func() { s.endAll(server) })
		if s.isShuttingDown(server) {
			c.endForShutdown()
			return
		}
		s.calls[server] = make(map[*call]struct{})
	}
	s.calls[server][c] = struct{}{}
}

func (s *httpServers) remove(c *call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.calls[serverOf(c)], c)
}

func (s *httpServers) endAll(server *http.Server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.calls[server] {
		c.endForShutdown()
	}
	delete(s.calls, server)
}

func (c *call) endForShutdown() {
	c.cancel(errStopping)
	if c.wait == nil {
		// Interrupt a stream whose client has stopped reading. Middleware may not support deadlines.
		_ = http.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(closeTimeout))
	}
}

// isShuttingDown reports whether Shutdown has been called.
func (s *httpServers) isShuttingDown(server *http.Server) bool {
	flag := shutdownFlag(server, s.field)
	return flag != nil && flag.Load()
}
