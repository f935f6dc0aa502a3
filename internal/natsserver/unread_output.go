package natsserver

import (
	"cmp"
	"runtime/metrics"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/coordd/coordd/internal/base/fair"
)

const (
	unreadInterval = 100 * time.Millisecond
	// unreadDivisor is the ratio of the memory limit to the output that clients may leave unread.
	unreadDivisor = 8
)

// unreadOutput divides the output that the server buffers for slow clients among the tenants.
type unreadOutput struct {
	capacity int
	closed   []unreadClient // their buffers remain until the blocked write times out
}

type unreadClient struct {
	id       uint64
	tenant   string
	bytes    int
	closedAt time.Time
}

// excess returns the clients to close: the slowest ones of the largest tenants.
func (u *unreadOutput) excess(clients []unreadClient, now time.Time) (victims []unreadClient) {
	u.closed = slices.DeleteFunc(u.closed, func(c unreadClient) bool {
		return now.Sub(c.closedAt) >= server.DEFAULT_FLUSH_DEADLINE
	})
	usage := fair.Pool{Capacity: u.capacity}
	for _, c := range slices.Concat(u.closed, clients) {
		usage.Add(c.tenant, c.bytes)
	}
	slices.SortFunc(clients, func(a, b unreadClient) int { return cmp.Compare(b.bytes, a.bytes) })
	for _, c := range clients {
		// A client that reads can have one response pending.
		if c.bytes > maxPayloadBytes && !usage.Admits(c.tenant, 0) {
			c.closedAt = now
			victims = append(victims, c)
		}
	}
	u.closed = append(u.closed, victims...)
	return victims
}

// limitUnreadOutput runs until the server stops. Listing the clients is expensive, so it starts only
// when the heap fills a third of the memory limit.
func (s *Server) limitUnreadOutput(memory uint64) {
	u := unreadOutput{capacity: int(memory / unreadDivisor)}
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	for delay := unreadInterval; ; {
		select {
		case <-s.stopped:
			return
		case <-time.After(delay):
		}
		began := time.Now()
		if metrics.Read(heap); heap[0].Value.Uint64() > memory/3 {
			for _, c := range u.excess(s.unreadClients(), began) {
				s.disconnect(c.id, s.logins.shares.tenantOf(c.id))
			}
		}
		delay = max(unreadInterval, 20*time.Since(began))
	}
}

// unreadClients returns the network clients with pending output. Without users, each is a tenant.
func (s *Server) unreadClients() (clients []unreadClient) {
	all, err := s.srv.Connz(&server.ConnzOptions{Limit: s.srv.NumClients()})
	if err != nil { // only for invalid options
		return nil
	}
	for _, c := range all.Conns {
		if c.Pending > 0 && c.Port != 0 {
			tenant := cmp.Or(s.logins.shares.tenantOf(c.Cid), "#"+strconv.FormatUint(c.Cid, 10))
			clients = append(clients, unreadClient{id: c.Cid, tenant: tenant, bytes: c.Pending})
		}
	}
	return clients
}
