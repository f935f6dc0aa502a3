// Package machine is the replicated state machine: the cluster's clock, its sessions with their reply
// caches, and the dispatch of commands to the tables of locks, barriers and latches (pkg/locks) and the sequences
// (pkg/idgen).
//
// # Commands
//
// The table in kinds.go has one row for each kind of command: version, body, quota label and apply
// function. A new command needs a Kind and a row there, and in its primitive's file a body type with
// a fields method (its codec) and the apply function. A new kind also needs a new CommandVersion
// (version.go), and new state needs snapshot records (snapshot.go).
//
// # What it promises
//
// Equal logs give equal machines: Apply reads nothing but the entry and the state. No clock, no random
// numbers, no goroutines, no I/O, no order that comes from a map. View.Hash is equal on equal states, and a
// machine restored from a snapshot answers every later entry as the one that wrote it does.
//
// Each entry is applied in four steps: (1) cluster time becomes the later of itself and the entry's time;
// (2) the first entry of a term stops expiry (serving = false), and so does NotServing; Serving extends the
// sessions that haven't ended by their grace and lets expiry go on; (3) while serving, endedUpTo becomes
// cluster time, and what has a deadline up to there ends, in the order (deadline, kind, ID); (4) the entry's
// commands are executed, in order, each with a reply of its own. Steps 2 and 3 are made again at a Serving
// command, wherever it stands in its entry.
//
// Whatever has a deadline at or before endedUpTo has ended, however much of the clean-up is still to be
// done: dead waiters leave their queues before any lock is handed on, so that nothing is granted to a
// session or to a wait that is over.
//
// A request of a session is executed at most once. Its reply stays in the session's cache until the client
// acknowledges it (ack = lowest outstanding seq, the cache's floor). An acquire that was granted or queued has
// a ticket instead, which lives until its end was acknowledged: by an ack beyond the request that ended
// it, or by events_seen from the event that told of it on. A repeat shows the ticket's present state. A
// session keeps at most MaxEndedTickets ends that nobody acknowledges; beyond that the lowest ones below the floor
// are forgotten, and a repeat of those is REQUEST_STALE.
//
// A take opens a session and makes its first request, which is an acquire, in one. With a nonce it is executed once too, whoever sends
// it again: what became of it is kept beside the session, and beyond its end where that was asked for.
// With AfterIndex a rejection or an ended wait is final too: no late copy of that take opens a session (recent_nonces.go).
//
// A done is the release of an exclusive hold that leaves a mark for a key. A mark is never replaced; it ends by its time, or is deleted.
//
// Several locks of one request are one ticket, with a hold, a fence and an event for each of them. A ticket that passed a
// barrier or a latch is GRANTED without a hold, and stays until that was acknowledged, as an end does. A hold ends by
// release, by its session's end, by force, or by its own max-hold; after an expiry or force it may stay in the way
// (delayed). What leaves a queue may let in those behind it: that comes after everything that had to end.
//
// The last transitions of each lock are kept, and those of locks that became free not long ago. Entries of version 1, which
// older programs made, do what they did there: they leave no timelines, and quotas of namespaces do not hold for
// them. The highest version among the entries is part of the state.
//
// A number of a dense sequence is reserved as a lock is held: under a fence, for a session, and until that confirms it,
// gives it back, ends or is resumed. What comes back is given first. The last ranges that were given out are kept, of entries
// of version 3.
//
// The leader's wall clock, which is part of each entry, decides what workers, timestamps and UUIDs of version 7 are stamped
// with, and nothing else; for the first two within the bounds of pkg/idgen's Clock. Nothing is given twice by a wrong one.
//
// Renew makes the state of another cluster out of a snapshot's: nothing that the new one gives out, a fence or an ID,
// is given by the old one, or by another restore. What has no domain to tell it apart by waits for an operator.
//
// # What it asks of its caller
//
// Entries come one by one, in log order, without gaps, no-ops and configurations included; anything else,
// and an entry that can't be decoded, is Result.Err: the node must stop. Apply, NextDue, Live and View are
// called on one goroutine. What View returns may be read on any goroutine, while applies go on, and never
// changes. Maps and slices in replies and views are shared and must not be changed.
//
// # Sources
//
// Exactly-once requests with a floor: D. Ongaro, "Consensus: Bridging Theory and Practice" (2014), section
// 6.3. Leases that are never ended by a local clock: Chubby (OSDI 2006), section 2.8, with its grace after
// a change of master, section 2.9. Fences: see pkg/locks. Copy-on-write tables:
// docs/decisions/0001-copy-on-write-tables.md.
package machine
