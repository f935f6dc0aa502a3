// Package dispatch adds typed commands to package node, which treats commands as bytes.
//
// [Register] binds an ID to a command type, a codec and a handler, and returns a [Command] that
// proposes values of that type. The [Dispatcher] is a node.StateMachine that decodes each committed
// command and calls its handler. To enable log compaction, embed the Dispatcher in a type that
// implements node.Snapshotter.
//
// # Stored format
//
// An entry contains the ID as two big-endian bytes, followed by the codec's output. Entries outlive
// the program that wrote them, so never reuse an ID, and keep its handler while a log may contain
// the command.
//
// # Unknown commands
//
// An unknown ID or a payload that the codec rejects stops the node, because skipping the entry
// would make the replicas diverge. During a rolling upgrade, propose a new command only after
// Node.ClusterVersion shows that all members have registered the command.
package dispatch
