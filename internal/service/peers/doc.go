// Package peers observes the other members of the cluster, and keeps this node connected to them
// over NATS. It handles no client command. Package service embeds a Monitor, and reads its results.
//
//   - nats_probe.go probes the members over NATS, and nats_health.go decides whether this node
//     can serve clients. downtime.go records when each member was last seen.
//   - nats_link.go holds the node's subscriptions. nats_recovery.go restores lost subscriptions
//     and connections.
//   - foreign_cluster.go detects another cluster on the same subjects, and mutes the younger one.
//   - request.go sends requests over the Raft transport, which works without NATS. With them,
//     raft_links.go tests the connections between members, member_survey.go collects each member's
//     status, status_proxy.go relays that status to clients, and replica_check.go compares the
//     hashes of the replicated state.
//
// A Monitor calls the service only through the functions in Config. All of its state is local, and
// only the decision to yield to another cluster survives a restart.
package peers
