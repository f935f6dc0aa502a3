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

// NATSNamespace returns the namespace of the user's NATS clients that select none. That is
// DefaultNamespace, as over HTTP, except for an admin: an admin can read and force-release in
// "default", where those requests have always gone.
func (u *User) NATSNamespace() string {
	if slices.Contains(u.Reads.Namespaces, "*") {
		return natsconn.DefaultNamespace
	}
	return cmp.Or(u.DefaultNamespace, natsconn.DefaultNamespace)
}

// serveNamespaces responds to the namespace lookups of this server's clients. It has a connection of
// its own, so a lookup needs neither a leader nor a node that has finished starting.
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
	if id != NodeUser {
		users := s.Access().Users
		i := slices.IndexFunc(users, func(u User) bool { return cmp.Or(u.Name, u.NKey) == id })
		// With another reply subject, a user could publish with the node's permissions.
		if i < 0 || !strings.HasPrefix(m.Reply, InboxPrefix(id)+".") {
			return
		}
		response.Default = users[i].NATSNamespace()
		response.Permitted = users[i].Namespaces
		response.ReadsAll = slices.Contains(users[i].Reads.Namespaces, "*")
	}
	body, _ := json.Marshal(response) // strings are always encodable
	if err := m.Respond(body); err != nil {
		s.log.out.Debug("failed to respond to a namespace lookup", "user", id, "error", err)
	}
}
