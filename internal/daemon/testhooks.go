package daemon

import (
	"net/http"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/service"
	"github.com/coordd/coordd/pkg/raft/node"
)

// The methods in this file exist for tests of other packages, which run nodes with nodetest.

// Config returns the node's settings. The caller must not modify them.
func (d *Daemon) Config() *config.Config { return &d.cfg }

// Raft returns the Raft node, or nil before it has started.
func (d *Daemon) Raft() *node.Node { return d.membershipNode.Load() }

// Service returns the NATS service, or nil before it exists.
func (d *Daemon) Service() *service.Service { return d.service.Load() }

// Gateway returns the HTTP API, or nil before it exists.
func (d *Daemon) Gateway() *gateway.Gateway { return d.api.Load() }

// HTTPServer returns the node's HTTP server. The node must be ready.
func (d *Daemon) HTTPServer() *http.Server { return d.httpServer }

// SetAPITimeout overrides the gateway's request timeout; 0 selects the default. The value applies
// at the next Run or RestartAPI.
func (d *Daemon) SetAPITimeout(timeout time.Duration) { d.apiTimeout = timeout }

// RestartAPI replaces the node's gateway. The node must be ready.
func (d *Daemon) RestartAPI() error {
	d.api.Load().Close()
	return d.startAPI()
}
