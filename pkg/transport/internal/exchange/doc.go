// Package exchange holds the code that all transports share. Client and its Outboxes send requests
// and notifications, and Server handles them. The package also reports unreachable peers
// (UnreachablePeers), checks whether a connected caller may stay (Admits), and waits for goroutines
// at shutdown. A transport moves the contents of an Outbox to the peer's Server, and the responses
// back to the Outbox.
//
// A transport must call Outbox.Requeue whenever drained requests may have been lost, and
// Client.ClosePeer when a peer leaves the list. A transport must call Server.Request once for each
// incoming request, with a respond function that does not block.
package exchange
