package natsserver

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// A flood of lookups uses at most this much memory. Clients retry a lookup that was dropped.
const pendingLookups, pendingLookupBytes = 1 << 14, 1 << 20

// serveNamespaces responds to the namespace lookups of this server's clients. It has a connection of
// its own, so other requests do not delay a lookup.
func (s *Server) serveNamespaces() error {
	nc, err := s.Connect(ConnOptions{Name: "coordd namespaces", Logger: s.cfg.Logger})
	if err != nil {
		return err
	}
	sub, err := nc.Subscribe(natsconn.NamespacesSubject("*"), s.respondNamespaces)
	if err == nil {
		err = sub.SetPendingLimits(pendingLookups, pendingLookupBytes)
	}
	if err == nil {
		err = nc.FlushTimeout(embeddedTimeout)
	}
	if err != nil {
		nc.Close()
		return fmt.Errorf("nats server: failed to subscribe to namespace lookups: %w", err)
	}
	s.lookups = nc
	return nil
}

// respondNamespaces trusts the name in the subject, because a user may publish only its own.
func (s *Server) respondNamespaces(m *nats.Msg) {
	id := natsconn.UserOfLookup(m.Subject)
	response := natsconn.Namespaces{Default: natsconn.DefaultNamespace}
	known := true
	if id != NodeUser {
		users := s.Access().Users
		i := slices.IndexFunc(users, func(u User) bool { return cmp.Or(u.Name, u.NKey) == id })
		// With another reply subject, a user could publish with the node's permissions.
		if i < 0 || !strings.HasPrefix(m.Reply, InboxPrefix(id)+".") {
			return
		}
		if s.cfg.DefaultNamespace != nil {
			response.Default, known = s.cfg.DefaultNamespace(id)
		}
		response.Permitted = users[i].Namespaces
		response.ReadsAll = slices.Contains(users[i].Reads.Namespaces, "*")
	}
	out := new(nats.Msg)
	out.Data, _ = json.Marshal(response) // strings are always encodable
	if !known {                          // as after "no responders", a client retries, and moves to a node that has a leader
		out = &nats.Msg{Header: nats.Header{"Status": {"503"}}}
	}
	if err := m.RespondMsg(out); err != nil {
		s.log.out.Debug("failed to respond to a namespace lookup", "user", id, "error", err)
	}
}
