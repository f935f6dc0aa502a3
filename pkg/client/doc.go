// Package client is the Go client for coordd. It provides distributed locks with fencing tokens,
// leader elections, semaphores, barriers and unique IDs.
//
//	c, err := client.ConnectFromEnv(ctx) // or Connect, with a URL and options
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//
//	l, err := c.Lock(ctx, "orders/42") // blocks; ctx bounds only the wait
//	if err != nil {
//		return err
//	}
//	defer l.Unlock(context.WithoutCancel(ctx))
//
//	// l.Context() is canceled before another client can acquire the lock.
//	return save(l.Context(), l.Fence())
//
// # Overview
//
//   - Locks: [Client.Lock], [Client.TryLock] and [Client.Do] acquire an exclusive lock,
//     [Client.RLock] a shared lock, and [Client.LockAll] several locks atomically. [Client.Locker]
//     and [Client.RWLocker] offer the interfaces of package sync.
//   - Coordination: [Client.Semaphore], [Client.Election], [Client.Barrier] and [Client.Latch].
//     [Client.Once] runs a job once per key, and [Client.Shards] spreads work over workers.
//   - IDs: [Client.Sequence], [Client.DenseSequence], [Client.NewUUID], [Client.NewUUIDv7],
//     [Client.Snowflake] and [Client.Timestamps].
//   - Inspection: [Client.LockInfo], [Client.ListLocks], [Client.Watch], [Client.WatchPrefix] and
//     [Client.Why].
//   - Observability: [Client.Ping], [WithHook] and [WithSlog].
//   - Administration and raw requests: [Client.Operator].
//
// Every lock belongs to a session, a lease that the client renews in the background. A [Client]
// manages a default session. A [Session] offers the same primitives under a separate lease, and
// [API] is the interface common to both.
//
// This API uses "fence" for a fencing token, "hold" for one grant of a lock, "mark" for the
// proof that a job's run is done, and "dense" for gapless.
//
// # Guarantees
//
//   - A [Lock] is valid only while a conservative estimate from the client's clock proves that the
//     cluster cannot have granted it to another holder. [Lock.Valid] and the lock's context check
//     the clock on every call, and an invalid lock never becomes valid again. A process that was
//     paused or suspended past its lease finds its locks lost.
//   - Every command carries a session ID and a sequence number. The client retries it through
//     outages and leader changes, and the service executes it at most once. If the client cannot
//     determine the result, it returns [ErrOutcomeUnknown].
//   - A failed or canceled [Client.Lock] never leaks a lock. The client cancels the request, in the
//     background if necessary.
//   - A cluster never issues a [Sequence] number, UUID or [Snowflake] ID twice, even if clocks are
//     wrong. Each [DenseSequence] number is confirmed once, and no number is skipped.
//
// # Caller responsibilities
//
//   - Pass the fencing token to the protected resource, which should reject any token lower than
//     one it has already seen. Package [fence] implements this check.
//   - Stop working when the lock's context is canceled.
//   - Do not fork, or clone the memory of, a process that uses sequences or UUIDs.
//
// All types are safe for concurrent use, except [Block].
//
// # Errors
//
// A rejected request returns an error that wraps an *[Error]; extract it with errors.As. Run
// `coordd errors` for the list of codes. Common codes also match a sentinel error, such as
// [ErrBusy], with errors.Is.
//
// # References
//
// Leases measured on the client's clock follow Gray and Cheriton, "Leases" (1989), section 3, and
// Burrows, "The Chubby lock service" (2006), sections 2.8 and 2.9. Fencing tokens are Chubby's
// sequencers (section 2.4). Exactly-once execution through client sessions follows Ongaro's
// dissertation, section 6.3. Concurrent calls are batched without a timer, as in group commit.
package client
