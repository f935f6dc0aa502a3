package subjects

import (
	"errors"
	"regexp"
	"strconv"
)

// Subject prefixes, and the status subject served by every node.
const (
	ClientPrefix   = "coord.v1."
	OperatorPrefix = "coord.admin.v1."
	NodePrefix     = "coord.node.v1."
	ClusterStatus  = "coord.cluster.v1.status"
)

// Members is the subject on which the leader publishes membership events.
const Members = "coord.cluster.v1.members"

// AnyNode is the subject prefix that routes lock.get, lock.list and id.get to an arbitrary node,
// which may be a follower.
const AnyNode = "any."

// Client returns the subject of a client verb in a namespace. name is "" if the verb takes no name.
func Client(namespace, verb, name string) string {
	if name == "" {
		return ClientPrefix + namespace + "." + verb
	}
	return ClientPrefix + namespace + "." + verb + "." + EncodeName(name)
}

// Operator returns the subject of an admin verb. namespace and name are "" if the verb takes none.
func Operator(verb, namespace, name string) string {
	if name == "" {
		return OperatorPrefix + verb
	}
	return OperatorPrefix + verb + "." + namespace + "." + EncodeName(name)
}

// Node returns a subject that addresses a single node. verb is "status" for clients, or "probe" for
// other nodes.
func Node(name, verb string) string { return NodePrefix + EncodeName(name) + "." + verb }

// Events returns the subject on which a session's events are published.
func Events(namespace string, session uint64) string {
	return ClientPrefix + namespace + ".evt." + strconv.FormatUint(session, 10)
}

// Watch returns the subject on which a lock's transitions are published.
func Watch(namespace, name string) string { return Client(namespace, "watch", name) }

var prefixShape = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)

const maxPrefixBytes = 64

// CheckPrefix validates a cluster's subject prefix. An empty prefix is valid and means no prefix.
func CheckPrefix(prefix string) error {
	if prefix != "" && (len(prefix) > maxPrefixBytes || !prefixShape.MatchString(prefix)) {
		return errors.New("must be 1 to 64 characters from A-Za-z0-9_-, optionally separated by dots, " +
			"such as blue or team.blue")
	}
	return nil
}

// Begin returns the string to prepend to every subject of a cluster with the given prefix.
func Begin(prefix string) string {
	if prefix == "" {
		return ""
	}
	return prefix + "."
}
