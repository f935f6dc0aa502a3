// Package http3 runs the peer transport over HTTP/3, by plugging quic-go into package
// pkg/transport/http. The package is a separate module, so that coordd does not depend on a QUIC
// library. Copy transport.go into your program, and pass the result of [New] to node.Start.
//
// # Design
//
// The HTTP transport has two extension points: a RoundTripper for outgoing streams, and a handler
// for incoming streams. This package connects both to one UDP socket. Each stream has its own QUIC
// connection, so that heartbeats do not share a congestion window with appends, and a dead
// connection is never reused.
//
// # Differences from HTTP/1.1 and HTTP/2
//
//   - QUIC always uses TLS, so credentials are required.
//   - All members must use HTTP/3. There is no fallback to TCP.
//   - The kernel does not close the QUIC connections of a crashed process. Followers therefore wait
//     for the randomized election timeout, and peers redial after TCP.IdleTimeout.
//   - Only ICMP shows that a join address has no listener. If a firewall drops "port unreachable",
//     a node with static members and join addresses does not bootstrap.
//   - Options for TCP sockets have no effect: Dial, ConnectTimeout, Linger and IPTTL. Backlog applies
//     only after the TLS handshake, and the transport's log and metrics omit rejected handshakes.
//
// quic-go logs a warning if the kernel limits UDP buffers. On Linux, raise net.core.rmem_max and
// net.core.wmem_max.
package http3
