// Package gateway is the HTTP API: locks, elections, IDs and whatever else clients do over NATS, behind one plain route each, with the
// same JSON, codes and limits.
//
// What it promises:
//
//   - Any node answers. A request goes to NATS on a connection that is made with the caller's own name and password, so that NATS checks
//     who it is and what it may do; the gateway decides nothing of that itself.
//   - A hold that is taken with one POST has a session of its own and ends with its TTL, and with nothing else: neither the caller's
//     connection nor the node that answered has to live on. Whoever has the token renews and releases it, at any node.
//   - Nothing of a hold is kept here. What a token needs is in the token, and what a repeated request needs in the replicated state.
//   - Package hold decides what a request about a hold sends and responds; the simulator runs the same code.
//   - Waits and streams are bounded, and leave the rest of the node's HTTP address room to answer.
//
// Most routes derive from the rows of package verb (routes_passthrough.go). The routes for holds,
// jobs, streams and status combine several requests and are hand-written (routes.go).
//
// The caller must provide a function that connects to NATS as a given user ([Config].Connect).
package gateway
