// Package service is the NATS request pipeline of a node: admit, batch, propose, reply.
//
// A request arrives through subscriptions.go, which derives its subjects from package verb. It
// passes the limits in admission.go, and package handler decodes it. batcher.go combines commands
// into log entries, fsm.go applies them, and responder.go publishes the responses. leader*.go
// start, end and transfer a leadership. Package policy makes the decisions that the simulator
// shares.
//
// Guarantees:
//
//   - Only the leader responds to commands. The leader subscribes after its first entry is applied
//     and unsubscribes first when it steps down. Without a leader, NATS itself reports "no
//     responders" within a millisecond.
//   - The response to a (session, seq) comes from apply, or from a read whose barrier began after
//     the request arrived. Rejections that depend on state (BUSY) are sent only under a valid
//     lease; otherwise the node stays silent, so that the real leader's response wins. Rejections
//     that follow from the request alone are sent at once.
//   - Every node serves the "any." reads, after a barrier that began after their arrival or from a
//     state that includes the requested index. A node that cannot do so rejects the read within an
//     election timeout.
//   - Subscriptions never block: a request is decoded, validated and queued. Responses are encoded
//     and published off the applier goroutine.
//   - Bodies, names, metadata, batches and requests in flight are bounded. Keepalives have their
//     own bound and precede other work. Ready responses precede the events of a mass expiry.
//   - Lock transitions are published asynchronously, and are not encoded without a subscriber.
//   - Expiry pauses (NotServing) while NATS cannot reach the leader. The leader then transfers
//     leadership to a member that reports, over the Raft transport, that NATS reaches it.
//   - Admin verbs (members, leadership, snapshots) run concurrently, a bounded number at a time. A
//     change that waits for a learner gets its response once committed, and continues without the
//     caller.
//
// The caller provides one *machine.Machine that only this package's StateMachine feeds, a node that
// runs on that StateMachine, and a connection without a reconnect buffer (see natsserver). Call
// Stop before stopping the node.
//
// The service's own state (queues, each session's event format, recent events) may be lost at any
// time. Linearizable reads use ReadIndex, section 6.4 of the Raft dissertation.
package service
