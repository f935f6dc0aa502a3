// Package coorddtest runs an in-process coordd service with a virtual clock, for use in tests.
//
//	s := coorddtest.New(t)
//	c := s.Client()
//	l, err := c.Lock(ctx, "orders/42")
//	s.Advance(time.Hour) // takes milliseconds; the session is renewed throughout
//	s.ExpireClient(c)    // l.Context() is now canceled
//
// The service, the state machine and the clients are the real ones, connected through an embedded
// NATS server that opens no port. Only Raft is replaced, by a single node that stores no log and
// becomes leader on demand.
//
// # Virtual time
//
// The cluster and all clients share one virtual clock. It starts at 0 and moves only when the test
// calls [Server.Advance] or injects a fault, so a 15-second lease expires in a millisecond or two.
// Requests take no virtual time: acquiring a free lock succeeds immediately.
//
// A call that waits in virtual time blocks until the test advances the clock. For example, Lock
// with client.Wait(10*time.Second) on a held lock returns after another goroutine calls Advance.
// Use [Server.AwaitQueued] to wait until such a call is queued. With [Flowing], the clock also
// advances in real time.
//
// When Advance returns, the service and the clients have processed everything that was due, in
// order. The test's own goroutines may not have run yet.
//
// IDs, timestamps and worker windows use virtual time, whose origin is the system time at which the
// server started. Context deadlines, sleeps in the test, and the backoff after a failed sequence
// refill use real time.
//
// # Fault injection
//
// See [Server.ExpireSession], [Server.DropReply], [Server.DuplicateRequest], [Server.Pause],
// [Server.PauseClient], [Server.Failover] and [Server.Outage].
//
// Each server has its own clock, state and clients, and cleans up after itself, so tests can run in
// parallel.
//
// # testing/synctest
//
// A server works in a bubble, where "real time" above is the bubble's time, and the server's date is
// in 2026 at the earliest. Start and close the server in that bubble. Such a test must not be
// parallel, because nats.go shares timers across the process; [New] fails it with that remedy.
package coorddtest
