package transport

import (
	"context"
	"crypto/sha256"

	"github.com/coordd/coordd/pkg/raft"
)

// Peer is a member that a transport can reach.
type Peer struct {
	ID      raft.MemberID
	Name    string
	Address string // host:port
	// Elsewhere is an optional alternative address where the member was seen. Connection attempts
	// alternate between Address and Elsewhere.
	Elsewhere string
	// Incarnation identifies the member's data directory, as recorded in the configuration. Zero
	// means not yet recorded; any incarnation except Former is then accepted.
	Incarnation raft.Incarnation
	// Former is the incarnation that was permanently retired when the member was replaced, or zero.
	// That incarnation is rejected.
	Former raft.Incarnation
	// Answers is the address where the recorded incarnation is currently reachable, or empty if
	// unknown. A transport sets the field before validating a caller, for use in the rejection
	// text. SetPeers ignores the field.
	Answers string
}

// At returns a copy of p with the address for the given connection attempt, counted from 0.
func (p Peer) At(attempt uint) Peer {
	if attempt%2 == 1 && p.Elsewhere != "" {
		p.Address = p.Elsewhere
	}
	return p
}

// Takes reports whether the incarnation is accepted for this member.
func (p *Peer) Takes(in raft.Incarnation) bool {
	if p.Incarnation.IsZero() {
		return in.IsZero() || in != p.Former
	}
	return in == p.Incarnation
}

// Identity describes a node. Each node sends its Identity in every handshake.
type Identity struct {
	Cluster raft.ClusterID // zero until the node has bootstrapped or joined
	// Hash of the cluster name and the sorted static members; zero for a joining node.
	ClusterHash [16]byte
	NameHash    [16]byte // NameHash of the cluster name; zero if not sent
	Member      raft.MemberID
	Name        string
	Incarnation raft.Incarnation
	MarkSlot    uint64 // slot of the log's latest mark, from storage.Log; 0 if none
	Mark        raft.Mark
	// ConfigIndex is the log index of the node's current configuration, or 0 if the configuration
	// is static or missing.
	ConfigIndex uint64
	// Address is the node's advertised address. The transport sets the field and ignores the
	// handler's value.
	Address string
	// Transport is the name of the node's transport, as in --peer-transport, or empty if not sent.
	// The transport sets the field.
	Transport string
	// Process is a random number that the transport generates on creation, or 0 if not sent. Only
	// this field distinguishes two processes that run on copies of one data directory.
	Process uint64
}

// NameHash hashes a cluster name for Identity.NameHash.
func NameHash(cluster string) (h [16]byte) {
	sum := sha256.Sum256([]byte("coordd cluster name\x00" + cluster))
	copy(h[:], sum[:])
	return h
}

// Handler receives incoming messages and transport events. Its methods are called concurrently and
// must not block, except as documented for MessageHandler.
type Handler interface {
	MessageHandler
	// Receive handles one Raft message. The transport has verified that From is the connection's
	// peer, and has set Message.Incarnation. The handler owns the message.
	Receive(raft.Message)
	// Identity returns the node's current identity, for use in handshakes.
	Identity() Identity
	// Witness returns the latest mark (highest slot) that this node has seen from a member, and the
	// incarnation that sent the mark. Slot is 0 if no mark was seen.
	Witness(raft.MemberID) Witnessed
	// Seen is called after a handshake with the peer's identity and the mark that the peer has
	// witnessed for this node. A mark from a different incarnation is filtered out (Witnessed.Of).
	// Seen is also called when a peer's mark advances and when a node responds to an announcement;
	// in these cases, ours is the zero value.
	Seen(peer Identity, ours Witnessed)
	// Unreachable is called when a message to a peer could not be delivered, at most once per
	// failure.
	Unreachable(raft.MemberID)
}

// ConnectionHandler is an optional extension of Handler, used by transports that can detect a
// closed connection. The reports let followers replace a crashed leader sooner.
type ConnectionHandler interface {
	// SetConnected reports whether the peer has an open connection to this node for Control
	// messages. Reports about one peer arrive in order, and may repeat the current state.
	SetConnected(peer raft.MemberID, connected bool)
}

// Transport carries Raft messages between nodes. A Transport may drop, duplicate and reorder
// messages, but never modifies them. Application messages travel separately, as described for
// Messenger.
type Transport interface {
	Messenger
	// Start starts serving in the background and returns once the listener is bound.
	Start(h Handler) error
	// Addr returns the listen address after Start.
	Addr() string
	// SetPeers replaces the peer list and closes connections to unlisted members.
	SetPeers([]Peer)
	// Send queues messages and never blocks. Messages that do not fit in a peer's queue are dropped
	// and counted. Heartbeats, votes and their responses have a separate queue and do not wait
	// behind appends. The caller must not modify the entries afterwards. A MsgSnapshot is always
	// dropped and counted; see raft.MsgSnapshot for how snapshots are transferred.
	Send([]raft.Message)
	// Close closes all connections and waits for the transport's goroutines to exit.
	Close(ctx context.Context) error
}

// Rejection is the reason for rejecting a handshake or dropping a datagram. The value is used as a
// metric label.
type Rejection string

// Reasons for rejecting a connection.
const (
	// RejectProtocol means that the nodes have no protocol version in common.
	RejectProtocol Rejection = "protocol"
	// RejectCluster means that the cluster ID, the cluster name or the static member list differs.
	RejectCluster Rejection = "cluster"
	// RejectMember means that the peer is not the expected member, or not a member at all.
	RejectMember Rejection = "member"
	// RejectIncarnation means that the peer's data directory is not the recorded one.
	RejectIncarnation Rejection = "incarnation"
	// RejectFrame means that a frame is malformed, oversized or corrupt.
	RejectFrame Rejection = "frame"
	// RejectTimeout means that a pending handshake timed out or was evicted.
	RejectTimeout Rejection = "timeout"
	// RejectTransport means that the peer uses a different transport.
	RejectTransport Rejection = "transport"
	// RejectTLS means that only one side uses TLS, or that a certificate is not trusted.
	RejectTLS Rejection = "tls"
)

// Reasons for silently dropping a datagram.
const (
	// RejectDatagram means that the datagram is truncated or malformed.
	RejectDatagram Rejection = "datagram"
	// RejectSession means that the datagram's session is unknown or closed.
	RejectSession Rejection = "session"
	// RejectForged means that the datagram failed authentication.
	RejectForged Rejection = "forged"
	// RejectReplay means that the datagram is a duplicate or older than the replay window.
	RejectReplay Rejection = "replay"
)

// Observer receives transport events for metrics. Its methods must return quickly.
type Observer interface {
	// PeerSent is called with the number of bytes sent to a peer.
	PeerSent(peer, transport string, bytes int)
	// PeerReceived is called with the number of bytes received from a peer.
	PeerReceived(peer, transport string, bytes int)
	// PeerSendFailed is called for each dropped message to a listed peer.
	PeerSendFailed(peer, transport string)
	// PeerRejected is called for each rejected connection or datagram.
	PeerRejected(kind Rejection)
	// PeerRoundTrip is called with a round-trip time sample, in seconds.
	PeerRoundTrip(peer, transport string, seconds float64)
}

// Witnessed is a member's mark (durable log position) as seen by another node, with the incarnation
// that sent it. Each data directory numbers its slots independently, so Slot and Mark are
// meaningful only for that incarnation.
type Witnessed struct {
	Incarnation raft.Incarnation // incarnation that sent the mark
	Slot        uint64           // slot of the mark; 0 if no mark was seen
	Mark        raft.Mark
}

// Of returns w if it belongs to the given incarnation, and the zero value otherwise. A new data
// directory is not expected to contain the previous directory's entries, even if the member name
// and address are the same. Every transport must filter a received Witnessed through Of before
// calling Handler.Seen.
func (w Witnessed) Of(incarnation raft.Incarnation) Witnessed {
	if w.Incarnation != incarnation {
		return Witnessed{}
	}
	return w
}
