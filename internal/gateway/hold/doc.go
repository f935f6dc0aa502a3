// Package hold implements the state machine behind the HTTP requests that acquire, wait for, renew
// and release a lock, an election or a job. The gateway runs the state machine over NATS, and the
// simulator runs it in virtual time, so the package uses no clock, randomness, goroutines or I/O.
//
// A [Request] represents one HTTP request. The driver calls [Request.Start] and then delivers
// responses, events and timeouts until [Request.Done] returns true. The request performs all side
// effects through [Env]. A request responds exactly once and may continue to clean up afterwards. A
// "take" is a lock.take command, which opens a session and acquires the lock in one step. A "key"
// is an Idempotency-Key.
//
// The package guarantees:
//
//   - After a definite rejection, the request neither holds nor waits for a lock, and never will.
//   - A successful operation is committed before the response is sent.
//   - NOT_LEADER and BUSY mean that the request had no effect. Other failures are reported as
//     TIMEOUT: the outcome is unknown.
//   - A retry with the same key receives the same grant for the lifetime of the lock, and for
//     [Remember] after the grant. After a release with Spec.ForgetNonce, the retry may receive
//     NOT_HELD instead. In neither case does the retry acquire the lock again.
//   - A session outlives its pending request or lock by at most [Linger]. A failed request without
//     a key releases anything that it may have acquired.
//
// The last two guarantees require command version 7. While any member is older, the request sends
// version 5 takes, whose rejections the replicated state machine does not record. In that case the
// request reports a rejection only if every attempt received a response.
package hold
