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
	// Elsewhere is where the member has shown itself beside Address; each second try goes there. Empty: nowhere.
	Elsewhere string
	// Incarnation that the configuration records for it; zero: not recorded yet, any is accepted.
	Incarnation raft.Incarnation
	// Former is the incarnation that was given up for good when the member was replaced, and is refused; zero: none.
	Former raft.Incarnation
	// Answers is where the recorded incarnation answers at the moment; empty: nowhere that is known of. Who judges a caller
	// fills it in, for the refusal to say; SetPeers does not look at it.
	Answers string
}

// At returns the peer with the address of a try, the first of which is 0.
func (p Peer) At(try uint) Peer {
	if try%2 == 1 && p.Elsewhere != "" {
		p.Address = p.Elsewhere
	}
	return p
}

// Takes reports whether an incarnation may speak for the member.
func (p *Peer) Takes(in raft.Incarnation) bool {
	if p.Incarnation.IsZero() {
		return in.IsZero() || in != p.Former
	}
	return in == p.Incarnation
}

// Identity is what a node says of itself in each handshake.
type Identity struct {
	Cluster     raft.ClusterID // zero: not known yet (a blank node of a static start)
	ClusterHash [16]byte       // hash of cluster name and sorted static members; zero: none, as of a node that joins
	NameHash    [16]byte       // NameHash of the cluster's name; zero: not told
	Member      raft.MemberID
	Name        string
	Incarnation raft.Incarnation
	MarkSlot    uint64 // number of the log's latest mark, from storage.Log; 0: none
	Mark        raft.Mark
	// ConfigIndex is the index of the configuration in effect on the node; 0: the static one, or none.
	ConfigIndex uint64
	// Address is where the node can be reached. Its transport fills it in; what a node's handler says is not looked at.
	Address string
	// Transport is the name of the node's transport, as --peer-transport has it; empty: not told. That fills it in, too.
	Transport string
	// Process is a number that the node's transport draws when it is made; 0: not told. Two that run on copies of one data
	// directory differ in nothing else.
	Process uint64
}

// NameHash is what Identity.NameHash says of a cluster's name.
func NameHash(cluster string) (h [16]byte) {
	sum := sha256.Sum256([]byte("coordd cluster name\x00" + cluster))
	copy(h[:], sum[:])
	return h
}

// Handler receives what comes in. Its methods are called from many goroutines and, unless MessageHandler says otherwise,
// must not block.
type Handler interface {
	MessageHandler
	// Receive takes one message. The transport has checked that From is the peer of the connection and has
	// filled Message.Incarnation. The handler owns the message.
	Receive(raft.Message)
	// Identity returns the node's present identity, for a handshake.
	Identity() Identity
	// Witness returns the highest mark (by slot) that this node has seen from a member, and from which
	// incarnation of it. Slot 0: none.
	Witness(raft.MemberID) Witnessed
	// Seen is told what a peer said of itself in a handshake, and which mark of ours it has seen; one of
	// another incarnation than our Identity's is left out (Witnessed.Of). It is told again, with slot 0 for
	// ours, when a peer's mark has moved on since, and when a node answers an announcement.
	Seen(peer Identity, ours Witnessed)
	// Unreachable is told that a message to a peer could not be delivered; at most once for each failure.
	Unreachable(raft.MemberID)
}

// Transport carries messages between cores. It may lose, repeat and reorder them; it never alters one. What the
// programs around the cores say to each other it carries beside them, by the rules of Messenger.
type Transport interface {
	Messenger
	// Start begins to listen and to serve; it returns when the listener is bound.
	Start(h Handler) error
	// Addr is the address that is listened on, after Start.
	Addr() string
	// SetPeers replaces the list of peers; connections to others are closed.
	SetPeers([]Peer)
	// Send queues messages and never blocks; what does not fit in a peer's queue is dropped and counted.
	// Heartbeats, votes and their answers have a queue of their own and do not wait behind appends.
	// The messages' entries must not be changed afterwards. A MsgSnapshot is never sent (raft.MsgSnapshot says who
	// brings it): it is dropped and counted.
	Send([]raft.Message)
	// Close ends all connections and waits until no goroutine of the transport is left.
	Close(ctx context.Context) error
}

// Rejection is why a handshake was refused, or a datagram dropped; it is the label of a counter.
type Rejection string

// The kinds of rejections.
const (
	RejectProtocol    Rejection = "protocol"
	RejectCluster     Rejection = "cluster"
	RejectMember      Rejection = "member"
	RejectIncarnation Rejection = "incarnation"
	RejectFrame       Rejection = "frame"
	RejectTimeout     Rejection = "timeout"
	RejectTransport   Rejection = "transport" // the other side has another transport
	RejectTLS         Rejection = "tls"       // no TLS where it is demanded, or a certificate that is none of the cluster's
)

// The kinds of datagrams that are dropped without an answer.
const (
	RejectDatagram Rejection = "datagram" // too short, or what it says makes no sense
	RejectSession  Rejection = "session"  // of no session that stands: strangers, and late ones
	RejectForged   Rejection = "forged"   // not sealed with the session's key
	RejectReplay   Rejection = "replay"   // seen before, or too old to tell
)

// Observer is told what a transport does, for metrics. Implementations must be quick.
type Observer interface {
	PeerSent(peer, transport string, bytes int)
	PeerReceived(peer, transport string, bytes int)
	// PeerSendFailed is told of each message that is dropped on its way to a listed peer.
	PeerSendFailed(peer, transport string)
	PeerRejected(kind Rejection)
	PeerRoundTrip(peer, transport string, seconds float64)
}

// Witnessed is a mark of a member that another node saw, and the data directory that showed it. Each
// directory counts its slots for itself, so slot and mark mean something for that one only.
type Witnessed struct {
	Incarnation raft.Incarnation // of the directory that showed the mark
	Slot        uint64           // of the mark; 0: none was seen
	Mark        raft.Mark
}

// Of returns what was witnessed of a directory, and nothing if it was another directory that was seen:
// what a member's former directory wrote is no debt of a fresh one with the same name and address. Every
// transport passes what a peer says of its own node through it before Handler.Seen.
func (w Witnessed) Of(incarnation raft.Incarnation) Witnessed {
	if w.Incarnation != incarnation {
		return Witnessed{}
	}
	return w
}
