// Package hold is the state machine behind the HTTP requests that acquire, wait for, renew and release a hold: of a lock, an election or
// a job. The gateway runs it on NATS and the simulator in virtual time, so the package has no clock, randomness, goroutine or I/O.
//
// A [Request] is one HTTP request. Its driver calls [Request.Start] and then feeds it responses, events and timeouts until
// [Request.Done]. The request acts through [Env]. It responds exactly once, and may go on cleaning up afterwards.
//
// It promises:
//
//   - After a definite rejection, the request holds nothing and waits for nothing, now or later.
//   - A success was committed before the response.
//   - NOT_LEADER and BUSY mean that the request had no effect. Otherwise a failure is TIMEOUT: the outcome is unknown.
//   - A retry with the same key gets the same grant while the hold lives and for [Remember] after the grant.
//   - A session ends at most [Linger] after its wait or hold. A request without a key that fails withdraws what it may have acquired.
//
// The last two need command version 7. While a member is older, the request sends takes of version 5, whose rejections the state machine
// forgets. It then reports a rejection only if every attempt was answered.
package hold
