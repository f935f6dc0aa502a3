// Package tcp implements the peer transport over TCP.
//
// # Design
//
// A node dials two connections to each peer, one per class of Raft messages, and sends Raft
// messages only on these. The node receives on the connections that the peer dials. A heartbeat
// therefore never waits behind an append, either in a queue or in a kernel buffer. A third
// connection carries requests, notifications and responses; the node dials it on demand and closes
// it after MessagesIdle. Each connection has a bounded queue and one goroutine that dials, performs
// the handshake and writes queued messages in batches. No peer can delay messages to another peer.
//
// Send writes Raft messages inline, as far as the socket buffer has room (inline_write.go), because
// waking the connection's goroutine would add latency to every commit. That goroutine writes the
// remainder, in order. The goroutine also performs all TLS writes, because a partially written TLS
// record must be completed.
//
// A connection starts with a handshake, which package wire encodes and transport.Admit and
// transport.Confirm validate. In the handshake, each side also sends the latest mark (durable log
// position) that it has seen from the other. If two processes claim the same member ID, the
// transport rejects the one that is not at the member's recorded address (duplicate_member.go). A
// rejection is sent to the connecting peer with its kind and text, counted, and logged once until
// the reason changes.
//
// With a Carrier, each connection is a stream tunneled through another protocol (carrier.go).
// Package http is built this way.
//
// # Liveness
//
// The dialer pings each connection, and the listener responds immediately. Either side closes a
// connection after IdleTimeout without incoming data, and the dialer reconnects. Reconnecting
// matters after a partition, because the kernel's retransmission backoff on the old connection
// grows with the length of the partition. Pings measure the round-trip time and carry the sender's
// latest mark. Every dial, handshake and write has a deadline. Writes are split into blocks with
// separate deadlines, so that a slow link is not mistaken for a dead one.
//
// A failed dial is retried with exponential backoff and jitter, between BackoffMin and BackoffMax.
// When a peer completes an incoming handshake, the node dials back immediately, so a restarted peer
// is reconnected within milliseconds. Host names are resolved on every dial. If the lookup fails or
// takes longer than ConnectTimeout, the transport dials the peer's previous addresses.
//
// While a peer is unreachable, its control queue keeps only the newest few messages, because old
// heartbeats are useless, and its append queue keeps enough for one probe. When a connection
// breaks, the transport drops the queued appends, because their predecessors are lost, and calls
// Handler.Unreachable once. A transport.ConnectionHandler is notified when an incoming control
// connection opens or closes.
//
// # Requests
//
// The sender keeps a request until the response arrives. The request is resent on the next
// connection if the current one breaks, and after ResendInterval otherwise. Up to 64 requests,
// totaling 4 MiB, are in flight per peer; the rest wait. The receiver runs up to 64 handlers with 8
// MiB of bodies per peer, and 256 handlers with 64 MiB in total. Excess requests are rejected as
// busy and retried. A connecting peer that does not read its responses is disconnected.
// Notifications wait for a connection attempt in progress, but are dropped if the attempt fails.
//
// An announcement uses a separate connection with one frame in each direction. Up to 8
// announcements are handled concurrently, and each address is limited to 10 per second with a burst
// of 20. Excess announcements are rejected as busy and retried.
//
// # Versions
//
// Protocol version 4 adds the transport name, so that a mismatch produces a clear error, and the
// negotiation of a side channel (Beside). Version 3 adds the Messages class, announcements, and the
// cluster name hash in handshakes. Version 2 is used only with nodes that support nothing newer.
// Such nodes reject the third connection, so requests to them remain pending.
//
// # Limits
//
// Before the handshake completes, a connection may send only one small frame, within
// HandshakeTimeout. Pending handshakes are limited in total and per remote address (per /64 for
// IPv6); at the limit, the oldest is closed. After the handshake, each frame's length is checked
// before memory is allocated. The transport keeps one incoming connection per peer and class, and a
// new connection replaces the old one.
//
// # Authentication
//
// With Credentials, all connections use TLS 1.3, and both sides authenticate with certificates from
// the cluster CA (package credentials). The name in the certificate must match both the name
// claimed in the handshake and the peer list's name for that member ID. Both sides check this on
// every connection and again on each SetPeers. A node with a valid certificate that is not in the
// peer list can only announce itself under its own name, or receive a rejection. The time, count
// and size limits for unauthenticated peers also cover the TLS handshake. The conformance suite
// runs with and without TLS.
//
// Without Credentials, any connecting peer can impersonate any member, so expose the peer port only
// on a private network. With both Credentials and Plaintext, members accept and dial both kinds of
// connections during a migration to TLS. The listener detects TLS from the first three bytes, which
// as a frame length would exceed the handshake limit.
//
// Prior art: separate streams for heartbeats and bulk data, and dialing in both directions, are
// common in open-source Raft transports. Checking limits before allocation follows etcd's advisory
// GHSA-6vch-q96h-7gc3. Dropping unauthenticated connections early follows OpenSSH's MaxStartups.
package tcp
