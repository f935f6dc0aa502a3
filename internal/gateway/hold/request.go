package hold

import (
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/lease"
)

const (
	// Remember is how long a grant is retained for retries. During this period, a retry with the
	// same key receives the same grant, even if the lock has been released or lost.
	Remember = 2 * time.Minute
	// Linger is how long a session stays open after its request or lock has ended, unless a gateway
	// closes the session first.
	Linger = 10 * time.Second
	// CleanupTimeout limits how long a request tries to release a lock or cancel a wait. After
	// that, the session expires with its TTL.
	CleanupTimeout = 30 * time.Second
	// confirmTimeout is how long a response waits for the cleanup to be confirmed.
	confirmTimeout = time.Second
	// reportTimeout limits how long the report of a job that does not start delays the release.
	reportTimeout = time.Second

	never = time.Duration(math.MaxInt64)
)

// Env provides a request with time, randomness and I/O. Its methods must not call back into the
// request.
type Env interface {
	// Now reads a monotonic clock.
	Now() time.Duration
	// Send sends one attempt, without retries. The driver decodes a successful response into reply
	// and reports every response to [Request.Receive]. An error means that nothing was sent.
	// urgent sets verb.UrgentHeader.
	Send(attempt uint64, verb, name string, urgent bool, request, reply proto.Message) *coorddv1.Error
	// Unanswered reports that an attempt timed out.
	Unanswered()
	// Watch subscribes [Request.Event] to the events of a session, replacing any previous
	// subscription.
	Watch(session uint64)
	// Respond delivers the result.
	Respond(Result)
	// Secret returns 16 random bytes.
	Secret() []byte
	// Jitter returns a random duration around d.
	Jitter(d time.Duration) time.Duration
	// Cluster returns the cluster ID if all members support command version 7. Otherwise it returns
	// "".
	Cluster() string
	// VersionLimit returns the cluster's version limit, or 0 while that is unknown.
	VersionLimit() uint32
	// Index returns the latest known committed log index, or 0 if none is known.
	Index() uint64
	// Disconnected reports whether the caller has closed its side of the connection. The caller may
	// still read the response.
	Disconnected() bool
	// Retries reports whether to retry after a temporary rejection of a request that has had no
	// effect. Otherwise the caller receives the rejection.
	Retries(rejection *coorddv1.Error) bool
	// NoQuorum reports whether the node has been without a leader for much longer than an election
	// takes.
	NoQuorum() bool
}

// Key is an Idempotency-Key, bound to the caller's login.
type Key interface {
	// Nonce returns the nonce that identifies all requests with this key.
	Nonce() []byte
	// Seal encrypts the data that the cluster stores for retries.
	Seal(plain []byte) []byte
	// Open decrypts the output of Seal and reports whether it was sealed with this key.
	Open(sealed []byte) ([]byte, bool)
}

// Token identifies a holder's session.
type Token struct {
	Session uint64
	Secret  []byte
	Cluster string // empty matches any cluster
}

// Op is the operation that a request performs.
type Op uint8

// Request operations.
const (
	// Acquire acquires the lock; with Spec.Job, only if the job has not completed.
	Acquire Op = iota
	// Renew renews the lock; with Spec.Proclaim, it also sets the value.
	Renew
	// Release releases the lock identified by Spec.Token. Without a token, Release releases the
	// lock or cancels the pending request identified by Spec.Key.
	Release
	// Finish records a job as completed and releases its lock.
	Finish
)

// Spec is a parsed HTTP request.
type Spec struct {
	Op        Op
	Name      string
	Take      *coorddv1.LockTakeRequest // the caller's parameters
	Owner     string                    // used if Take has no owner
	Job       *coorddv1.LockOnceRequest // nil unless the request is for a job
	Key       Key                       // optional
	KeepPlace bool                      // keep the queue position after a disconnect; requires a key
	Token     Token
	Proclaim  *coorddv1.ElectionProclaimRequest
	Failure   *coorddv1.LockFailRequest // exit code and reason for a Release with a token; optional
	Timeout   time.Duration             // per command, including retries

	// Poll, unless 0, ends a wait with Result.Queued after this time or half of the TTL. Only a new
	// request then renews the place, because the kernel of a frozen caller keeps its connection open.
	// Poll requires KeepPlace.
	Poll time.Duration

	// ForgetNonce is the nonce of the key that acquired the lock, if the caller of a Release or Finish
	// needs no retry of that acquire.
	ForgetNonce []byte
}

// Result is the response to a request.
type Result struct {
	Err         *coorddv1.Error
	Queued      bool // see Spec.Poll
	Token       Token
	Fence       uint64
	ExpiresIn   time.Duration
	RenewOffset time.Duration // of a renewal, from the start of the request; 0 if the leader sent none
	JobKey      string
	FirstKey    string                 // see LockOnceReply.first_key
	ScheduledAt *timestamppb.Timestamp // nil unless the leader found a time in the job key
	JobDone     bool
	Warning     string         // warning about the job key
	Mark        *coorddv1.Mark // nil if the read failed
}

// Request is one HTTP request in flight.
type Request struct {
	Spec
	env       Env
	startedAt time.Duration

	current  *exchange // nil if no command is in flight
	attempts uint64    // number of attempts sent
	inFlight []attempt // unanswered attempts that can still affect the result
	executed bool      // set if any command of this request may have been executed

	// Most requests need one exchange and one attempt, which are stored here to save allocations.
	firstExchange exchange
	firstAttempt  [1]attempt

	secret, nonce []byte        // sent with lock.take
	session       Token         // session of the holder or waiter; zero if none or unknown
	sessionReused bool          // an earlier request with the same key opened the session
	lastWait      time.Duration // wait duration sent with lock.take
	afterIndex    uint64        // index sent with lock.take
	hash          uint64        // caches fingerprint
	jobKey        string
	jobWarning    string
	jobStatus     *coorddv1.LockOnceReply // from the latest read
	omitByTime    bool                    // an old leader rejected by_time
	omitElapsed   bool                    // an old leader rejected elapsed
	reportOwnWait bool                    // see readJobAsHolder
	ttl           time.Duration
	safe          time.Duration // earliest time at which the session can expire
	renewOffset   time.Duration // see Result
	anchor        anchor        // from the latest reply about the session
	fence         uint64

	waiting               bool
	pollAt, waitTimeoutAt time.Duration

	responded  bool
	closeAfter Token  // an empty session to close after the response
	fallback   Result // sent if cleanup is not confirmed by fallbackAt
	fallbackAt time.Duration
}

// New returns a request that has not started yet.
func New(env Env, spec Spec) *Request {
	return &Request{Spec: spec, env: env, pollAt: never, waitTimeoutAt: never, fallbackAt: never}
}

// Start sends the first command.
func (r *Request) Start() {
	r.inFlight = r.firstAttempt[:0]
	r.startedAt = r.env.Now()
	r.lastWait = r.Take.GetWait().AsDuration()
	switch {
	case r.Op == Acquire && r.Job != nil:
		r.beginJob()
	case r.Op == Acquire:
		r.acquire()
	case r.Op == Renew:
		r.renew()
	case r.Op == Release && r.Failure != nil:
		r.failJob()
	case r.Op == Release:
		r.release()
	default:
		r.finishJob()
	}
}

// Done reports whether the request has responded and has finished its cleanup.
func (r *Request) Done() bool { return r.responded && r.current == nil }

// Deadline returns the time at which the driver must call [Request.Tick].
func (r *Request) Deadline() time.Duration {
	at := min(r.pollAt, r.waitTimeoutAt, r.fallbackAt)
	if x := r.current; x != nil {
		at = min(at, x.resendAt, x.deadline)
	}
	return at
}

// Tick handles one expired timeout.
func (r *Request) Tick() {
	switch now, x := r.env.Now(), r.current; {
	case now >= r.fallbackAt:
		r.respond(r.fallback)
	case now >= r.waitTimeoutAt:
		r.failUnconfirmedWait()
	case now >= r.pollAt:
		r.poll()
	case x != nil && now >= x.deadline:
		r.expire(x)
	case x != nil && now >= x.resendAt:
		r.resend(x)
	}
}

// Abort stops the request early. The caller receives cause if the request had no effect. If dequeue
// is true, the caller has disconnected and a pending request with a key is removed from the queue.
// Otherwise the request keeps its queue position for a retry on another node.
func (r *Request) Abort(cause *coorddv1.Error, dequeue bool) {
	if r.responded || r.fallbackAt != never {
		return
	}
	r.stop()
	queued := r.fence == 0 && r.mayHold() && r.Take.GetWait().AsDuration() > 0
	r.fail(cause)
	if dequeue && queued && r.Key != nil && !r.KeepPlace {
		r.leaveQueue()
	}
}

// Granted reports whether the request knows that it holds the lock.
func (r *Request) Granted() bool { return r.fence != 0 }

// Undelivered reports that the response did not reach the caller. A caller without a key cannot
// recover the grant, so the request releases the lock.
func (r *Request) Undelivered() {
	if r.Op == Acquire && r.Key == nil && r.Done() && r.session.Session != 0 {
		r.abandonGrant(verb.JobStartCanceled, func(bool) {})
	}
}

// stop abandons the wait and the in-flight command.
func (r *Request) stop() {
	r.waiting = false
	r.pollAt = never
	r.waitTimeoutAt = never
	r.end()
}

func (r *Request) respond(result Result) {
	r.fallbackAt = never
	if !r.responded {
		r.responded = true
		result.Warning = r.jobWarning
		result.FirstKey = r.jobStatus.GetFirstKey()
		result.ScheduledAt = r.jobStatus.GetScheduledAt()
		r.env.Respond(result)
	}
	if r.closeAfter.Session != 0 && r.current == nil {
		r.session = r.closeAfter
		r.closeAfter = Token{}
		r.closeSession(func(bool) {})
	}
}

// respondBy sets result as the fallback response, sent if no other response is sent within
// confirmTimeout.
func (r *Request) respondBy(result Result) {
	if !r.responded {
		r.fallback = result
		r.fallbackAt = r.env.Now() + confirmTimeout
	}
}

// fail responds with err, or with an unknown outcome if err would wrongly imply that the request
// had no effect.
func (r *Request) fail(err *coorddv1.Error) {
	switch {
	case r.Op == Acquire:
		r.failAcquire(err)
	case r.executed && err.GetRetryable():
		r.respond(unknown(err))
	default:
		r.respond(Result{Err: err})
	}
}

// unknown returns the result for a request that failed with err but may have had an effect.
func unknown(err *coorddv1.Error) Result {
	if isUnknown(err) {
		return Result{Err: err}
	}
	return Result{Err: errorf(coorddv1.CodeTimeout, "the request may have been executed (%s)", err.GetMessage())}
}

func isUnknown(err *coorddv1.Error) bool {
	return err.GetCode() == coorddv1.CodeTimeout || err.GetCode() == coorddv1.CodeOutcomeUnknown
}

func sessionGone(err *coorddv1.Error) bool {
	return err.GetCode() == coorddv1.CodeSessionExpired || err.GetCode() == coorddv1.CodeSessionUnknown
}

func errorf(code, format string, args ...any) *coorddv1.Error {
	return coorddv1.NewError(code, fmt.Sprintf(format, args...))
}

// anchor relates the cluster's clock to this node's: the cluster time was at most now when this
// node sent a request.
type anchor struct {
	sent time.Duration
	now  int64
}

// safeUntil returns the earliest time at which the cluster's clock can reach deadline.
func (r *Request) safeUntil(deadline int64) time.Duration {
	a := r.anchor
	term := lease.NewTerm(lease.Instant{Mono: a.sent}, lease.Instant{Mono: r.env.Now()}, a.now, deadline, lease.Drift)
	return a.sent + term.Budget
}

// extendSafe advances r.safe based on a response. sent is the attempt's send time, and until is the
// lock's max_hold expiry, or 0.
func (r *Request) extendSafe(sent time.Duration, now, deadline, until int64) {
	if until != 0 && until < deadline {
		deadline = until
		r.safe = 0
	}
	r.anchor = anchor{sent, now}
	r.safe = max(r.safe, r.safeUntil(deadline))
}

// grant returns the result that describes the current hold.
func (r *Request) grant() Result {
	token := r.session
	token.Cluster = r.env.Cluster()
	return Result{Token: token, Fence: r.fence, ExpiresIn: max(0, r.safe-r.env.Now()), RenewOffset: r.renewOffset,
		JobKey: r.jobKey}
}
