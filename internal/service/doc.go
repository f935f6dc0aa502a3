// Package service is the NATS request pipeline of a node: decode, admit, batch, propose, respond.
//
// A request arrives through subscriptions.go, which derives its subjects from package verb. It
// waits for its turn in intake.go. admission.go has package handler decode it, and package admit
// apply the limits. Reads wait in read_queue.go. batcher.go combines commands into log entries, fsm.go
// applies them, and responder.go publishes the responses. leader*.go start, end and transfer
// leadership. Package policy makes the decisions that are shared with the simulator. Package peers
// probes the other members and holds the subscriptions; Service embeds its Monitor.
//
// Guarantees:
//
//   - Only the leader responds to commands. The leader subscribes after its first entry is applied
//     and unsubscribes first when it steps down. Without a leader, NATS itself reports "no
//     responders" within a millisecond.
//   - The response to a (session, seq) comes from apply, or from a read whose barrier started after
//     the request arrived. Rejections that depend on state (BUSY) are sent only under a valid
//     lease; otherwise the node sends nothing, so that the real leader's response wins. Rejections
//     that depend only on the request are sent immediately.
//   - Every node serves the "any." reads, either after a barrier that started after their arrival
//     or from a state that includes the requested index. A node that cannot do so rejects the read
//     within an election timeout.
//   - Subscriptions never block: a request is decoded, validated and queued. Responses are encoded
//     and published off the applier goroutine.
//   - Bodies, names, metadata, batches and requests in flight are bounded. Each namespace and each
//     handler.Class has its own queue at every stage; see package fair. Pending responses overtake
//     the events of a mass expiry.
//   - Lock transitions are published asynchronously, and are not encoded without a subscriber.
//   - Expiry pauses (NotServing) while the leader is unreachable over NATS. The leader then
//     transfers leadership to a member that reports, over the Raft transport, that it is reachable
//     over NATS.
//   - Admin verbs (members, leadership, snapshots) run concurrently, up to a limit. A change that
//     waits for a learner gets its response once committed, and continues in the background.
//
// The caller provides a machine.Replica to which only this package's StateMachine applies entries,
// a node that runs on that StateMachine, and a connection without a reconnect buffer (see
// natsserver). Call Stop before stopping the node.
//
// The service's local state (queues, each session's event format, recent events) may be lost at any
// time. Linearizable reads use ReadIndex, section 6.4 of the Raft dissertation.
//
// # Planned leader changes
//
// A graceful stop, `leader transfer`, and removing the leader or making it a standby share one
// sequence (leader_transfer.go, leader_drain.go). An idle leader first commits a tick, which
// preserves cluster time (decision 0023). Then:
//
//  1. The leader adds a tap: a subscription to "coord.>" that the other NATS servers do not see.
//     Without it, NATS would silently discard the requests that are still on a route after step 2.
//     The leader then probes each member, so that no delivery that began without the tap remains.
//  2. The leader unsubscribes. New requests get "no responders", and clients retry after a short
//     backoff.
//  3. The leader probes each member. Routes preserve order, so the response follows that member's
//     last forwarded request.
//  4. The leader ends the tap, handles the requests that only the tap received, and waits until no
//     request is in flight.
//  5. The leader hands over. If that fails, it subscribes again.
//
// Each wait is limited to 500 ms. There is no tap with external NATS, or while a client subscribes
// to all of "coord.>". A leader that is deposed, or whose disk stalls, skips the sequence. In these
// cases a request can wait for its attempt timeout. So can a request that a member's NATS server
// matches before step 2, and forwards after step 3.
package service
