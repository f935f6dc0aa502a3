// Package tcp is the peer transport over TCP.
//
// # Shape
//
// A node dials two connections to each peer, one for each class of the cores' messages, and sends on those alone;
// it receives on the connections that the peer dials. So a heartbeat never waits behind an append, in no
// queue of this process and in no buffer of the kernel. A third one carries requests and notifications, and back on it
// come the answers; it is dialled when there is one to send and closed after MessagesIdle without any. Before each connection stands a bounded queue; one goroutine a
// connection dials, shakes hands, and writes everything that waits with one call. Nothing that one peer
// does or fails to do delays a message to another one.
//
// Who sends a core's message also writes it, as far as the kernel has room at that moment (inline_write.go): to wake the
// connection's goroutine for it would be a part of each commit's time. That goroutine writes what is left, in the same
// order, and everything over TLS, where a record that was begun has to be written whole.
//
// A connection begins with a handshake (package wire; the rules are transport.Admit and
// transport.Confirm), in which both sides also exchange the newest marks that they saw of each other. Of two processes that
// call themselves the same member the one is refused that is not where the member is on record (duplicate_member.go).
// A refusal is answered with its kind and a text, counted, and logged once until it changes.
//
// With a Carrier each connection is a stream inside another protocol (carrier.go); package http is made so.
//
// # Liveness
//
// The dialler pings each connection; the listener answers at once. A side that reads nothing for
// IdleTimeout closes the connection, and the dialler dials again: after a partition that matters, since
// the kernel would go on with the old connection only after a pause that has grown with the partition's
// length. Pings measure the round trip and carry the sender's newest mark. Every dial, handshake and write has a
// deadline; a write is cut into blocks with a deadline each, so that a slow line is not taken for a dead one.
//
// A failed dial is repeated after a pause that doubles, with jitter, between BackoffMin and BackoffMax. A
// peer that completes a handshake with us is dialled back at once, so that a restarted one is in touch
// within milliseconds. Names are resolved anew at each dial.
//
// While a peer is away its control queue keeps the few newest messages (old heartbeats help nobody) and
// its append queue what a probe needs; a broken connection drops the appends that wait, because what
// went before them is lost, and tells Handler.Unreachable once.
//
// # Requests
//
// A request that was sent stays with its sender until it is answered: when the connection breaks it goes again on the
// next one, and on a connection that lives after ResendInterval without an answer. Up to 64 requests and 4 MiB of them
// are with one peer; the others wait. The receiver runs up to 64 handlers for one peer and 256 in all, with bodies of
// 8 and 64 MiB; what is beyond is sent back and comes again. A caller that does not take its answers loses the connection.
// Notifications wait for a connection that is being made, not for a peer that is away.
//
// An announcement is a connection of its own: one frame each way. Up to 8 are handled at the same time, and from one
// address 20 at once and 10 a second in the long run; the others are told to come again.
//
// # Versions
//
// In protocol version 4 a node names its transport, so that one with another is told what is wrong, and two nodes that have
// something beside their connections agree on it (Beside). Version 3 has the class of messages, announcements, and the hash of the cluster's name in handshakes. Version
// 2, without them, is spoken with nodes that know no other; they refuse the third connection, and requests to them wait.
//
// # Limits
//
// Until a handshake is done a connection may send one small frame, has HandshakeTimeout for it, and
// counts against a bound in all and by remote address (of IPv6, the /64); over a bound the oldest one goes. Afterwards a
// frame's length is checked before memory is taken. There is one connection a peer and class: a newer one
// replaces the older.
//
// # Who is who
//
// With Credentials all connections use TLS 1.3, and each side proves who it is with a certificate of the cluster's own
// authority (package credentials). The name in it has to be the one that the other side says in the handshake, and the one
// that the list of peers has for its ID: on every connection, both ways, and again at each SetPeers. Whose certificate is
// good but who is not in the list may announce itself, by its own name, or be told why it is refused. What holds for
// callers of whom nothing is known (time, number, size) covers the TLS handshake. The contract's tests run both ways.
//
// Without Credentials a peer can claim to be any member: put the peer port on a network of the cluster's own. With
// Plaintext beside them, members take and make connections of both kinds while a cluster is moved to TLS; a caller is told
// by its first three bytes, which in a frame would be a length beyond any limit.
//
// Ideas: separate streams for heartbeats and bulk and "dial both ways" are common to public Raft
// transports; limits before allocation follow etcd's advisory GHSA-6vch-q96h-7gc3; the early drop of
// half-open connections follows OpenSSH's MaxStartups.
package tcp
