// Package sim simulates whole clusters of real Raft cores deterministically: in one goroutine, in
// virtual time and from one seed.
//
// # Faults
//
// The network delays, drops, duplicates, reorders and corrupts messages, clogs and then delivers in
// bursts, resets connections and replays old messages. Partitions can be two-way, one-way,
// pairwise, ring-shaped, bridged, around the leader or flapping. Disks slow down, stall, fail, fill
// up and lose unsynced data in a crash. They also lose the acknowledged tail of a log or get
// corrupted, and whole directories are wiped and restarted with their old flags. Nodes crash
// singly, in loops and all together, freeze, and go through rolling restarts that may change the
// election timeout. Their clocks drift, jump and, in some seeds, exceed the configured drift bound.
// Nodes take snapshots and compact their logs; snapshot transfers are slow, lost, duplicated and
// late, and nodes crash between any two steps.
//
// Operators add, remove (including the leader), replace, promote and demote members, set and clear
// standby status, announce versions and transfer leadership. They do so hastily, in bursts and with
// invalid targets, and removed members keep running. Clients use every primitive, and they pause,
// crash, duplicate requests and lose responses, individually and in groups. They generate every
// kind of ID, even when the leader's wall clock or their own is off by hours, and while a second
// cluster runs from a restored snapshot.
//
// # Optional workloads
//
// In some seeds, clients run one-time jobs: they check, lock, check again, and then succeed, fail
// or crash. They also report completion too late, without checking and under every kind of hold,
// and they delete marks. Only a live, exclusive holder may record a completion, in the
// entry that releases its lock. No record is overwritten, no completed job starts, and each state
// and snapshot contains exactly the unexpired records.
//
// In one seed in eight, starting at seed 63, worker leases start with short rectangles and releases
// return the unused time. The next lease must start exactly where the used time ends, and IDs must
// stay unique.
//
// In about one seed in four, clients also read locks and sequences from any node, either
// linearizably or with a minimum index. A linearizable read must reflect everything committed
// anywhere before it arrived, and a lock read is added to the lock's history. A read with a minimum
// index must reach that index, and only an uncommitted index may be rejected as being in the
// future. A removed, recovering or partitioned node rejects reads immediately, no read outlives its
// deadline, and every member serves a read at the end.
//
// From [FirstHTTPSeed] on, HTTP callers acquire, wait, renew, proclaim and release through a
// gateway on each node, which runs package hold. Their requests and the gateways' commands are
// lost, delayed and duplicated; callers disconnect, and gateways restart. The guarantees of package
// hold are checked against the log at each response and each entry (http_observer.go).
//
// In the million seeds from [FirstLeaseSeed], leaders serve reads under their lease, while faults
// replace them without their knowledge. Unless a clock exceeds the drift bound or a hypervisor
// pauses the leader, a lease read must reflect every committed entry.
//
// In the million seeds from [FirstJoinSeed], static members with an empty log probe all addresses
// and run package bootstrap, while their name servers fail. All static members may be wiped. No
// node may be allowed to bootstrap once a cluster has committed an entry.
//
// In the million seeds from [FirstMajoritySeed], an explicitly bootstrapped majority must form the
// cluster despite crashes. The usual faults follow, or wiped members must fail to elect a leader.
//
// In the million seeds from [FirstQuotaSeed], an operator changes quotas at random. All members must
// count the same usage, and no quota may reject a retry, a renewal or a release.
//
// The million seeds from [FirstGraySeed] check availability instead: after each gray failure that
// leaves a healthy quorum, writes must resume within the documented bound, and holders with the
// default TTL must keep their locks.
//
// In the million seeds from [FirstScheduleSeed], old and new callers run scheduled jobs with
// conflicting schedules, while operators forget, unmark and force-release those jobs. In odd seeds,
// the members are upgraded meanwhile. Each run must complete once and keep its first key. After
// every entry, the records, states and counters must match the attempts that the log implies.
//
// The million seeds from [FirstShardSeed] run a shard group instead (shard_*.go): package worker and
// a model of release 0.3.0, against one state machine without Raft. Each seed checks one rule in
// isolation, and then injects random faults. No shard may have two owners, and after the faults
// every healthy shard must run within the documented bound.
//
// The million seeds from [FirstShardStateSeed] run a shard group for virtual hours, and compare its
// state with a model of the work that its calls do. The model decides the result of each call when
// the call starts. Episodes add hung calls, power failures, crash loops, outages and restores.
//
// In the million seeds from [FirstUpgradeSeed], an operator upgrades members, rolls them back and
// finishes the upgrade. Nothing else may change the version limit, and no finish may stay
// incomplete. From [FirstUsersSeed] on, no node may guess a default namespace.
//
// In one seed in four, the network carries datagrams and each pair of nodes runs the protocol and
// cipher of the UDP transport. Datagrams are also corrupted, forged, black-holed and replayed. Each
// message must still be delivered at most once, appends must stay in order, and a healthy network
// must deliver everything.
//
// In four seeds in five, starting at seed 100 of each million, transports report closed
// connections: after most crashes, after resets, late, out of order and for running leaders. Some
// members ignore the reports, as old releases do. Reports about a healthy leader must not end its
// term.
//
// In one seed in seven, starting at seed 62 of each million, each client is connected to one node's
// NATS server, which fails with that node. The rules of package session decide when a client leaves
// its server and which server it tries next. A client whose lease is running out must not stay on a
// server that delivers no responses.
//
// # Invariants
//
// After every step, the simulator checks the Raft invariants from Ongaro's dissertation (figure 3.2
// and chapter 4) and others that implementations have violated in production:
//
//   - Each term has at most one leader, which is not a learner, a standby, a non-member or an
//     unrecorded incarnation.
//   - Logs match, even across compaction boundaries, and a leader has every committed entry.
//   - At the same index, state machines have the same state and the same digest of applied entries,
//     whether they were built from entries or from an encoded and decoded snapshot.
//   - A committed entry is durable on a quorum of the current voters, each in its recorded
//     incarnation.
//   - purged ≤ snapshot ≤ applied ≤ committed ≤ last.
//   - Term, vote, commit index and applied index never regress.
//   - A vote or an acknowledgement is sent only after the state it depends on is durable.
//   - No member requests or grants a pre-vote while its promise to a leader is binding.
//   - A lease never outlives its leader, and reads under a lease or after a barrier are not stale.
//   - Entry timestamps never decrease and never advance faster than a clock.
//   - The active configuration is the last one in the log.
//   - Configuration changes happen one at a time, affect at most one voter, and start only after
//     the leader has committed an entry in its term.
//   - A promoted learner had caught up.
//   - Every member has announced the cluster version.
//
// # End of a run
//
// Data loss stays within the cluster's fault tolerance: in every configuration that is in use
// anywhere, the voters that have lost nothing form a quorum. At the end of a run, all faults heal
// except on one expendable member, which stays crashed, frozen, partitioned, unable to receive,
// slow or stalled on disk. The other members must elect a leader and commit. Then everything heals.
// The cluster must elect a leader, commit, finish pending operator actions and bring every member
// up to date. No member may campaign during the last two seconds, even if removed nodes are still
// running. Finally, clients stop sending new requests, and the locks they assume they hold must
// match the state. Then all clients crash, and the leader's ticks alone must expire everything that
// is due.
//
// # Reproducing failures
//
// The same seed produces the same run, event by event. A failing run prints how to reproduce it,
// and [Shrink] reduces it to the few decisions that it needs. The simulator runs unmodified product
// code: the Raft core, the state machine, the ordering of writes and responses (package pipeline),
// the service decisions (package policy), the client session rules (package session) and the HTTP
// request rules (package hold).
//
// Files named faults_* inject faults, client_* are the service's clients, service* is a node's
// service and observer* checks the service's behavior. raft_oracle.go and *_invariants.go check
// Raft and the datagram transport.
package sim
