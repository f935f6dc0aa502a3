package natsserver

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/fair"
)

// recountInterval limits how often a full server checks which clients have disconnected.
const recountInterval = 100 * time.Millisecond

// spareClients returns how many connections above the limit may log in. The server learns a client's
// tenant only from its login.
func spareClients(limit int) int { return min(limit/8, 256) }

// clientShares divides the client connections among the tenants. Above the limit, the largest tenant
// loses its newest connection, which is the new one if that tenant is connecting.
type clientShares struct {
	clients    func() int
	affordable func(open int) int // may be nil
	connected  func(id uint64) bool
	disconnect func(id uint64, tenant string)

	mu        sync.Mutex
	usage     fair.Pool // of network clients
	limit     int
	tenants   map[uint64]string   // by connection ID; nats-server does not report disconnects
	ids       map[string][]uint64 // by tenant, oldest first
	countedAt time.Time
}

// inProcessTenant owns the connections of the node and its HTTP callers, which are never closed.
const inProcessTenant = "="

func newClientShares(limit int) *clientShares {
	return &clientShares{limit: limit, tenants: make(map[uint64]string), ids: make(map[string][]uint64)}
}

// add records a login. A reload repeats the logins of connected clients.
func (s *clientShares) add(id uint64, tenant string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.tenants[id]; known || s.limit <= 0 {
		return
	}
	s.tenants[id] = tenant
	s.ids[tenant] = append(s.ids[tenant], id)
	if tenant != inProcessTenant {
		s.usage.Add(tenant, 1)
	}
	limit := s.limit
	if s.affordable != nil {
		limit = min(limit, s.affordable(s.clients()))
	}
	if len(s.tenants) <= limit {
		return
	}
	if s.clients() <= limit || time.Since(s.countedAt) >= recountInterval {
		s.recount()
	}
	s.usage.Capacity = max(0, limit-len(s.ids[inProcessTenant]))
	largest, overdrawn := s.usage.Overdrawn()
	if !overdrawn {
		return
	}
	ids := s.ids[largest]
	newest := ids[len(ids)-1]
	s.ids[largest] = ids[:len(ids)-1]
	s.forget(newest)
	s.disconnect(newest, largest)
}

// recount forgets the clients that have disconnected.
func (s *clientShares) recount() {
	s.countedAt = time.Now()
	for tenant, ids := range s.ids {
		s.ids[tenant] = slices.DeleteFunc(ids, func(id uint64) bool {
			gone := !s.connected(id)
			if gone {
				s.forget(id)
			}
			return gone
		})
		if len(s.ids[tenant]) == 0 {
			delete(s.ids, tenant)
		}
	}
}

func (s *clientShares) forget(id uint64) {
	if tenant := s.tenants[id]; tenant != inProcessTenant {
		s.usage.Add(tenant, -1)
	}
	delete(s.tenants, id)
}

// shareClients connects the shares to the server.
func (s *Server) shareClients() *clientShares {
	shares := newClientShares(s.cfg.MaxClients)
	shares.clients = func() int { return s.srv.NumClients() }
	shares.connected = s.IsConnected
	shares.affordable = s.cfg.AffordableClients
	shares.disconnect = s.disconnect
	return shares
}

// IsConnected reports whether a client connection is open.
func (s *Server) IsConnected(id uint64) bool { return s.srv.GetClient(id) != nil }

func (s *Server) disconnect(id uint64, tenant string) {
	// Closing flushes the connection, which may block.
	go func() { _ = s.srv.DisconnectClientByID(id) }() // fails only if the client has left
	if s.cfg.Overloaded != nil {
		first, _, _ := strings.Cut(tenant, ",")
		s.cfg.Overloaded(first)
	}
}

// tenantOf returns "" if the client's tenant is unknown.
func (s *clientShares) tenantOf(id uint64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tenants[id]
}
