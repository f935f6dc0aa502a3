// Package transport defines how the nodes of a cluster exchange Raft messages and application
// messages.
//
// # Raft messages
//
// A Transport may drop, duplicate and reorder messages. A Transport never modifies or fabricates a
// message, and never attributes a message to a member that it has not authenticated, within the
// limits of the transport. Raft messages fall into two classes that do not block each other
// (ClassOf): small control messages, on which leadership depends, and appends. Within one class and
// one connection, messages arrive in the order of Send.
//
// Each connection starts with a handshake, in which the two sides exchange their Identity and the
// caller names the member that it expects. Every transport validates the handshake with Admit and
// Confirm. Each side also sends the latest mark (durable log position) that it has seen from the
// other, with the incarnation that the mark belongs to (Witnessed). A member that has lost
// acknowledged entries thus detects the loss before it participates. Marks of other incarnations
// are filtered out. A rejected node receives the reason (MessageHandler.Refused), so that a removed
// member can report its removal.
//
// # Requests, notifications and announcements
//
// A Messenger carries application messages: requests with a response, one-way notifications, and
// announcements from joining nodes. These form a third class with a separate queue and connection,
// so that even a large message never delays a heartbeat or an append.
//
// The sender retries a request with the same ID until a response arrives. The receiver's
// deduplication cache (Journal) runs the handler only once, as long as the response is cached: by
// default for 10 s and up to 10 MiB. After an eviction or a restart of the receiver, a retry runs
// the handler again, so a handler that is not idempotent must detect duplicates itself. The number
// of concurrent handlers is limited, and excess requests wait at the sender.
//
// Announce is the only entry point for non-members. An announcement is one small frame, is subject
// to rate and concurrency limits, and does not make the caller a member; the handler decides that.
// Before calling the handler, the transport checks that the caller does not belong to another
// cluster, by ID or name.
//
// # Handler requirements
//
// Handler methods must return quickly, and must be safe to call from any goroutine until Close
// returns. Only Requested, Notified and Announced may block, until their context is canceled. A
// transport never calls the handler from within Send, SetPeers, Notify or Start.
//
// # Implementing a transport
//
// Implement Transport and Statistics, and pass transporttest.Run with the race detector and goleak.
// That suite defines the contract. For a stream-based network, supplying Dial and Listener to
// package tcp is enough. Other transports must follow these rules:
//
//  1. Send never copies or blocks. Give each peer one queue per class. When a queue is full, keep
//     the newest Control messages and the oldest Bulk messages. Drop raft.MsgSnapshot.
//  2. Exchange identities before passing anything from a peer to the handler. The listener calls
//     Admit and the dialer calls Confirm. Send a rejection to the other side, which reports it to
//     its handler. Filter both witnessed marks through Witnessed.Of, and call Seen on both sides;
//     the listener calls Seen before it responds.
//  3. Verify that each message comes from the member that owns the connection, and set
//     Message.Incarnation from that member's identity.
//  4. Detect an unresponsive peer well within ten election timeouts, and reconnect within
//     milliseconds of its recovery. Call Unreachable once per failure. Neither a peer nor any
//     number of unknown callers may delay another peer: if one member's address is a black hole,
//     the other two must be unaffected.
//  5. Give the third class a separate channel. The sender keeps a request until the response
//     arrives, resends it with the same ID if it may have been lost, and limits the requests in
//     flight per peer. The receiver limits concurrent handlers, consults a Journal first, and
//     responds to all waiters. Validate announcements with AdmitStranger only.
//  6. Check every length against a limit before allocating memory. Package wire provides a codec
//     with such limits.
//  7. Optionally, report opened and closed Control connections to a handler that implements
//     ConnectionHandler. The reports speed up failover.
//  8. If messages have a size limit, report the largest total raft.Entry.Size with a method
//     MaxAppendBytes() int. A wrapper of a transport must forward that method.
//
// The file inmem/contract_test.go shows how to run the suite.
//
// Among the subpackages, wire encodes messages, frames and handshakes; tcp is the daemon's default
// transport; inmem connects nodes in one process and can inject partitions, delays and drops; and
// transporttest is the conformance suite.
package transport
