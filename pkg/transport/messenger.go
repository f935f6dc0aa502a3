package transport

import (
	"context"
	"errors"

	"github.com/coordd/coordd/pkg/raft"
)

// Maximum body sizes, in bytes. Callers must split larger data into several requests; snapshots are
// sent in 256 KiB chunks.
const (
	// MaxBodyBytes limits requests, responses and notifications.
	MaxBodyBytes = 1 << 20
	// MaxAnnounceBytes limits an announcement. MaxBodyBytes applies to its response.
	MaxAnnounceBytes = 8 << 10
)

// Errors returned by a Messenger. Each error is wrapped with the target member or address.
var (
	// ErrUnknownPeer means that the member is not in the peer list, or was removed during the call.
	// A node is not its own peer.
	ErrUnknownPeer = errors.New("transport: unknown peer")
	// ErrTooLarge means that the body exceeds its size limit.
	ErrTooLarge = errors.New("transport: message too large")
	// ErrBusy means that a notification was dropped because the peer's queue was full.
	ErrBusy = errors.New("transport: send queue is full")
	// ErrClosed means that the transport is closed. The outcome of an in-flight request is unknown.
	ErrClosed = errors.New("transport: closed")
	// ErrNoHandler is returned by handlers that do not support a kind of message.
	ErrNoHandler = errors.New("transport: no handler for messages")
)

// RemoteError carries the error text that the remote handler returned for a request or an
// announcement.
type RemoteError struct{ Text string }

// Error returns the text.
func (e *RemoteError) Error() string { return e.Text }

// RequestID identifies a request. An ID consists of eight random bytes, generated when the sender
// starts, and a counter. Retries reuse the ID of the first attempt.
type RequestID [16]byte

// Messenger carries application requests, responses and one-way messages between members, without
// delaying Raft messages. Every Transport is a Messenger.
type Messenger interface {
	// Request sends body to a member and returns the response, or the handler's error as a
	// *RemoteError. After a broken connection or a timeout, Request retries with the same ID until
	// ctx is canceled. The receiver serves retries from its deduplication cache without running the
	// handler again. Request returns ErrUnknownPeer if the member is not in the peer list.
	//
	// A request is therefore executed once, provided that the receiver neither restarts nor evicts
	// the response (see Journal) between the first and the last attempt. If ctx is canceled or the
	// transport is closed first, the outcome is unknown. The caller may modify body after Request
	// returns.
	Request(ctx context.Context, to raft.MemberID, body []byte) ([]byte, error)
	// Notify sends a one-way message without blocking. Delivery is at most once. Notifications are
	// handled concurrently, in any order.
	Notify(to raft.MemberID, body []byte) error
	// Announce sends a request to the node that listens at address. Neither node needs to know the
	// other; a new node uses Announce to join. If the nodes belong to different clusters, the error
	// is a *Refusal. The transport's timeouts apply to connecting, and ctx limits the wait for the
	// response. Announce retries only if the remote node was too busy to start the handler. After a
	// broken connection the outcome is unknown, and the caller should announce itself again.
	//
	// If address names several hosts, Announce should send the request to each until a member of a
	// cluster responds.
	//
	// If no node listens at address, the error should wrap syscall.ECONNREFUSED, or a *net.DNSError
	// with IsNotFound set. After any other failure, a node cannot rule out that a member runs there.
	Announce(ctx context.Context, address string, body []byte) ([]byte, error)
}

// MessageHandler receives the messages of a Messenger. Requested, Notified and Announced run on a
// limited number of dedicated goroutines and may block. They must return when their context is
// canceled, which happens when the transport is closed; Close waits for them. An error is sent to
// the caller as text. The handler owns the body and must not modify its response after returning
// it.
type MessageHandler interface {
	// Requested handles a request from a member. Requests beyond the concurrency limit are rejected
	// as busy, and the sender retries them.
	Requested(ctx context.Context, from raft.MemberID, body []byte) ([]byte, error)
	// Notified handles a one-way message from a member. Notifications beyond the concurrency limit
	// are dropped.
	Notified(from raft.MemberID, body []byte)
	// Announced handles an announcement from a node that may not be a member. The node's claimed
	// identity is only as trustworthy as the network. The transport has already rejected nodes that
	// identify a different cluster. ctx is also canceled when the caller disconnects.
	Announced(ctx context.Context, from Identity, body []byte) ([]byte, error)
	// Refused is called each time a peer rejects this node's handshake. Refused must not block.
	Refused(by raft.MemberID, r *Refusal)
	// TurnedAway is called when this node rejects a caller that intended to reach this member.
	TurnedAway(caller Identity, r *Refusal)
}
