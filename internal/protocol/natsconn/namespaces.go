package natsconn

import (
	"strings"

	"github.com/nats-io/nats.go"
)

// DefaultNamespace is the namespace of a request if neither the caller nor the users file selects one.
const DefaultNamespace = "default"

// LookupDomain is the domain in the greeting of an embedded server that serves [NamespacesSubject].
// Clients send the lookup only to such a server: any other server would log a permission violation,
// or pass the lookup to a wildcard subscriber that never responds. The domain is the only free field
// of the greeting that nats.go exposes, and has no effect without JetStream.
const LookupDomain = "coordd-users"

const lookupPrefix, lookupSuffix = "coord.user.v1.", ".namespaces"

// NamespacesSubject returns the subject on which a user requests its [Namespaces] from the server of
// its connection. token is the user's encoded name, or "*".
func NamespacesSubject(token string) string { return lookupPrefix + token + lookupSuffix }

// UserOfLookup is the inverse of [NamespacesSubject].
func UserOfLookup(subject string) (token string) {
	return strings.TrimSuffix(strings.TrimPrefix(subject, lookupPrefix), lookupSuffix)
}

// Namespaces is the JSON response to a lookup.
type Namespaces struct {
	Default   string   `json:"default"`              // for a client that selects no namespace
	Permitted []string `json:"namespaces,omitempty"` // as in the users file
	ReadsAll  bool     `json:"reads_all,omitempty"`  // an admin, or a user of "*"
}

// Several reports whether the user can read more than one namespace.
func (n *Namespaces) Several() bool { return n.ReadsAll || len(n.Permitted) > 1 }

// LacksLookup reports whether nc is connected to a server that does not serve [NamespacesSubject]. It
// returns false while that is unknown.
func LacksLookup(nc *nats.Conn) bool {
	// The domain is also empty between two connections.
	reconnects := nc.Stats().Reconnects
	if !nc.IsConnected() || nc.ConnectedDomain() == LookupDomain {
		return false
	}
	return nc.IsConnected() && nc.Stats().Reconnects == reconnects
}
