// Package udp is the peer transport for racks and containers: what cores say to each other goes in datagrams, and
// everything else over connections of package tcp, which this transport has beside its socket.
//
// # What goes where
//
// Heartbeats, votes, reads and all answers go in datagrams, and so do appends of up to about 70 KiB. Larger appends,
// requests, notifications, announcements and thereby snapshots go over connections. So do all messages as long as datagrams
// do not get through: before the keys are agreed; when a peer has acknowledged nothing for RequestTimeout; and where a
// firewall lets TCP pass and UDP not, which is logged once. The socket has the port of the listener, so that peers find
// it where they dial.
//
// Appends keep their order also where a large one goes another way than those around it: the ones behind it follow it, until
// the peer says that it is there (ordering.go). What went before it may be overtaken.
//
// # Keys
//
// When the control connection stands that the member with the lower ID dialled, the two agree on a session over it: an
// X25519 key of each, made for nothing else, and from both a secret for each direction (HKDF). Bound into the secrets is all
// that the two said: members, incarnations, cluster. With TLS both have proved who they are by then, and so has who made
// the keys. Without TLS whoever can claim to be a member on a connection can do so here, but nobody else can read or change
// a datagram. The session ends with its connection, and so with the membership of the peer. Package seal is the cipher.
//
// # Strangers
//
// A datagram of no session, one that is not authentic and one that came before are dropped and counted (PeerRejected), each
// under its kind. Nothing is ever sent in answer to one, and nothing is remembered of it. A peer that has moved
// is followed by a newer authentic datagram when nothing has come from its old address for IdleTimeout: who keeps datagrams
// from arriving, and sends them himself, is not taken for it.
//
// # Loss
//
// Package flow repeats what is lost, keeps to a congestion window, and tries larger datagrams where the path carries them. A
// peer whose handler is stuck with appends goes on hearing heartbeats: the two have lanes of their own, and appends beyond
// BacklogBytes are not acknowledged.
package udp
