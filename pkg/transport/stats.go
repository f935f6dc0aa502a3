package transport

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// PeerStats describes a transport's connections to one peer.
type PeerStats struct {
	Name    string
	Address string
	// Connected is true while control messages can be sent to the peer.
	Connected bool
	// BulkConnected is true while appends can be sent to the peer.
	BulkConnected bool
	// MessagesConnected is true while the on-demand connection for requests and notifications is
	// open.
	MessagesConnected bool
	// Incoming is true while the peer's own control connection to this node is open. Transports
	// without connections leave it false.
	Incoming bool
	// Secure is true while the control connection uses TLS.
	Secure bool
	// RoundTrip is the latest measured round-trip time, or 0 before the first measurement.
	RoundTrip time.Duration
	// Incarnation is the peer's incarnation from the last successful handshake, or zero if no
	// handshake has succeeded.
	Incarnation raft.Incarnation
	// Dropped counts messages to the peer that were dropped because a queue was full, the
	// connection broke while they were in flight, or they exceeded the frame size limit.
	Dropped uint64
	// LastError is the most recent connection error. LastError is empty while the peer is
	// connected.
	LastError string
	// HandshakeFailed is true if LastError is a rejected handshake or a TLS mismatch, which shows
	// that the peer is running.
	HandshakeFailed bool
}

// Statistics is implemented by transports that report per-peer connection statistics.
type Statistics interface {
	// Stats returns one entry for each peer in the current list.
	Stats() map[raft.MemberID]PeerStats
}

// Kinds of Raft messages, as reported to PathObserver.
const (
	// KindControl is a message of class Control.
	KindControl = "control"
	// KindSmallAppend is an append of up to 8 KiB.
	KindSmallAppend = "small-append"
	// KindLargeAppend is an append of more than 8 KiB.
	KindLargeAppend = "large-append"
)

// PathObserver is an optional extension of Observer, used by transports that have several paths to
// a peer.
type PathObserver interface {
	// PeerMessage is called for each outgoing Raft message, with the transport name and the message
	// kind.
	PeerMessage(transport, kind string)
}

// NopObserver is an Observer that discards all events.
type NopObserver struct{}

// PeerSent does nothing.
func (NopObserver) PeerSent(string, string, int) {}

// PeerReceived does nothing.
func (NopObserver) PeerReceived(string, string, int) {}

// PeerSendFailed does nothing.
func (NopObserver) PeerSendFailed(string, string) {}

// PeerRejected does nothing.
func (NopObserver) PeerRejected(Rejection) {}

// PeerRoundTrip does nothing.
func (NopObserver) PeerRoundTrip(string, string, float64) {}
