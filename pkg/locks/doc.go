// Package locks implements the lock table, which tracks the holders, fencing tokens and wait queue
// of each lock. It is a deterministic state machine with no clock, session management or I/O.
//
// # Guarantees
//
// A lock is either free or has a set of holds: one exclusive hold, any number of shared holds, or
// semaphore permits up to a limit. The limit is stored for as long as the semaphore has holders or
// waiters. A hold is either live or delayed. A delayed hold has no owner but blocks grants until
// the caller removes it. A holder can reenter its hold, which keeps the same fencing token.
//
// Each lock has one FIFO queue of tickets, identified by session and sequence number. A waiting
// writer blocks later readers, and a request for many permits blocks later requests for fewer. A
// multi-lock ticket joins the queue of each lock and holds none of them while it waits. It acquires
// all of them atomically once it heads every queue. Every operation that removes a hold grants the
// lock to eligible waiters before it returns. A free lock without waiters has no state. Each grant
// increments a global counter, so fencing tokens (fences in the API) are never reused, even across
// lock names.
//
// A ticket that would complete a wait-for cycle is rejected, and the result includes the cycle.
// Deadlock detection relies on the fencing tokens that tickets declare.
//
// Barriers and Latches are separate tables with separate namespaces and the same rules for copies.
// Passing a barrier or latch creates no hold.
//
// # Requirements
//
// The caller manages sessions and time. It passes the cluster time to each operation and expires
// waits and delays when they are due. When sessions end, it must remove all their waiters with
// Leave before it releases any hold or settles any queue, so that no lock is granted to an ended
// session. It must then call Settle for each affected queue. Only one goroutine may modify the
// table.
//
// # Cost
//
// An operation takes logarithmic time for each hold and ticket that it changes or returns. Only a
// deadlock search takes longer, and only if a cycle exists or many tickets wait for the caller.
//
// # Copies
//
// Copy runs in O(1) time, because the tables are copy-on-write B-trees of immutable records. Any
// goroutine may read a copy while the original is being modified. Metadata maps must not be
// modified after they are passed in, and returned maps are read-only.
//
// # References
//
//   - Lock service, sequencers and lock-delay: M. Burrows, "The Chubby lock service for
//     loosely-coupled distributed systems" (OSDI 2006), section 2.4.
//   - Fencing: C. Gray and D. Cheriton, "Leases" (SOSP 1989), and the practice described by M.
//     Kleppmann (2016).
//   - FIFO queues: P. Hunt et al., "ZooKeeper" (USENIX ATC 2010), section 2.4.
package locks
