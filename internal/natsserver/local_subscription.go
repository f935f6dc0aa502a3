package natsserver

import (
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// KeepLocal hides subscriptions to root+".>" from the other servers until undo is called. Such a
// subscription attracts no messages, but receives those that arrive over a route anyway. The caller
// must remove its subscription before it calls undo.
//
// KeepLocal fails if such a subscription already exists, because nats-server reports a change in
// the visibility of an existing subscription to only one of its routes.
func (s *Server) KeepLocal(root string) (undo func() error, err error) {
	if s.cfg.RouteListen == "" {
		return func() error { return nil }, nil
	}
	if s.Interest(root + "._") {
		return nil, fmt.Errorf("nats server: a client subscribes to all of %s.>", root)
	}
	// Route permissions treat the ">" of a subscription as one token, so this pattern matches no
	// subscription to a longer subject.
	if err := s.setRoutePermissions(root + ".*"); err != nil {
		return nil, err
	}
	return func() error { return s.setRoutePermissions() }, nil
}

func (s *Server) setRoutePermissions(local ...string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reload("failed to set route permissions", func(next *server.Options) {
		next.Cluster.Permissions = routePermissions(local...)
	})
}

// routePermissions hides subscriptions to the given subjects from the other servers. It always
// hides those for any-node reads and namespace lookups, so that the client's own node serves
// them.
func routePermissions(local ...string) *server.RoutePermissions {
	deny := append(slices.Clone(local), subjects.Client("*", subjects.AnyNode+">", ""), natsconn.NamespacesSubject("*"))
	return &server.RoutePermissions{Import: &server.SubjectPermission{Deny: deny}}
}

// Matches reports whether a subscription to filter receives messages for subject.
func Matches(filter, subject string) bool { return server.SubjectMatchesFilter(subject, filter) }
