// Package machine implements the replicated state machine. It maintains the cluster clock and the
// sessions with their reply caches, and dispatches commands to the lock, barrier and latch tables
// (pkg/locks) and to the sequences (pkg/idgen).
//
// # Commands
//
// The table in kinds.go has one row per command kind: version, body, quota label and apply
// function. A new command needs a Kind and a row there, plus a body type with a fields method (its
// codec) and an apply function in its primitive's file. A new kind or a changed result depends on
// the constant of the next release in package version. New state needs snapshot records
// (snapshot.go), and a row in lastKinds.
//
// Event reasons and the links of a deadlock cycle are data and must never change. Error texts may
// change, apart from the exceptions listed at [Detail].
//
// # Guarantees
//
// The machine is deterministic: Apply reads only the entry and the state. It uses no clock,
// randomness, goroutines or I/O, and does not depend on map iteration order. Equal states have
// equal View.Hash values, and a machine restored from a snapshot replies to every later entry
// exactly as the original does.
//
// Each entry is applied in four steps:
//
//  1. Cluster time advances to the entry's time, if that is later.
//  2. The first entry of a term suspends expiry (serving = false), as does NotServing. Serving
//     extends live sessions by a grace period and resumes expiry.
//  3. While serving, endedUpTo advances to cluster time, and all deadlines up to that point are
//     processed in (deadline, kind, ID) order.
//  4. The entry's commands are executed in order, each producing one reply.
//
// A Serving command repeats steps 2 and 3, regardless of its position in the entry.
//
// Anything with a deadline at or before endedUpTo has expired, even if its cleanup is still
// pending. Expired waiters leave their queues before any lock is granted, so a lock is never
// granted to an expired session or a timed-out wait.
//
// A session's request is executed at most once. Its reply stays in the session's cache until the
// client acknowledges it; the ack is the lowest outstanding seq and becomes the cache's floor. A
// granted or queued acquire has a ticket instead of a cached reply. The ticket is kept until the
// client acknowledges its end, either with an ack above the request that ended it or with an
// events_seen that covers the event that reported it. A retry returns the ticket's current state. A
// session keeps at most MaxEndedTickets unacknowledged ended tickets. Beyond that, the lowest ones
// below the floor are dropped, and retrying them returns REQUEST_STALE.
//
// A take opens a session and executes its first request, an acquire, in one command. A take with a
// nonce is also executed at most once, regardless of which process retries it: its result is stored
// alongside the session and, on request, retained after the session ends. With AfterIndex, a
// rejection or an ended wait is final too, so a delayed duplicate of the take cannot open a session
// (recent_nonces.go). A sender that no longer needs the result can reduce it to a spent nonce,
// which only rejects duplicates (spent_nonces.go).
//
// A done command releases an exclusive hold and stores a mark for a key. A mark
// is never overwritten; it expires or is deleted.
//
// After EnableJobs, the end of an exclusive hold with a job key in its metadata adds an attempt to
// the lock's job record (job.go). Records are bounded in bytes and may be evicted (job_table.go).
// They never affect a lock or a mark, so losing a record neither repeats nor blocks a job.
//
// The record of a shard group holds its count and each worker's latest report (shard.go). The end
// of a session turns its entry into a crash. These records never affect a lock either.
//
// A request for several locks has one ticket, with a hold, a fencing token and an event per lock. A
// ticket that passed a barrier or latch is GRANTED without a hold and, like an ended ticket, is
// kept until acknowledged. A hold ends when it is released or force-released, when its session
// ends, or when its max-hold elapses. After expiry or a forced release it may continue to block the
// lock (lock-delay). Removing a waiter may unblock those behind it; those grants happen after all
// expirations.
//
// The machine keeps the latest transitions of each lock, including recently freed locks. Version 1
// entries, written by older binaries, keep their original behavior: they record no timelines and
// are exempt from namespace quotas. The highest entry version applied so far is part of the state.
//
// A number from a gapless (dense) sequence is reserved much like a lock: a session holds it under a
// fencing token until the session confirms or returns it, ends, or is resumed. Returned numbers are
// reissued first. From version 3 on, the machine keeps a history of the latest allocated ranges.
//
// Each entry carries the leader's wall clock. That clock is used only for worker windows,
// timestamps, version 7 UUIDs, marks and job records, the first two within the bounds of
// pkg/idgen's Clock. An incorrect clock never causes duplicates.
//
// Renew converts a snapshot's state into that of a new cluster. The new cluster never issues a
// fencing token or ID that the old cluster, or another restore, also issues. Its sequences get new
// IDs (sequence_base.go). Values that carry no ID domain are blocked until an operator sets a safe
// starting point.
//
// # Caller requirements
//
// Entries must be applied one at a time, in log order and without gaps, including no-ops and
// configuration changes. An out-of-order or undecodable entry sets Result.Err, and the node must
// then stop. Apply, NextDue, Live and View must be called from a single goroutine. The result of
// View is immutable and may be read from any goroutine, concurrently with Apply. Maps and slices in
// replies and views are shared and must not be modified.
//
// # Sources
//
// Exactly-once requests with a floor: D. Ongaro, "Consensus: Bridging Theory and Practice" (2014),
// section 6.3. Leases that a local clock never ends: Chubby (OSDI 2006), section 2.8; the grace
// period after master failover, section 2.9. Fencing tokens: see pkg/locks. Copy-on-write tables:
// decision 0001 in docs/internals/decisions.md.
package machine
