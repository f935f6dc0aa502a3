package hold

import (
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client/lease"
)

const (
	// Remember is how long after its grant a request with a key gets that grant again, even if the hold is over.
	Remember = 2 * time.Minute
	// Linger is how long a session outlives its wait or hold if no gateway closes it.
	Linger = 10 * time.Second
	// CleanupTimeout bounds the attempts to withdraw a hold or a wait. After that, the TTL ends it.
	CleanupTimeout = 30 * time.Second
	// confirmTimeout is how long a response waits for that cleanup.
	confirmTimeout = time.Second

	never = time.Duration(math.MaxInt64)
)

// Env is the outside of a request. Its methods must not call the request.
type Env interface {
	// Now reads a monotonic clock.
	Now() time.Duration
	// Send sends one attempt, once. The driver decodes a successful response into reply, and reports any response to [Request.Receive].
	// An error means that nothing was sent.
	Send(attempt uint64, verb, name string, request, reply proto.Message) *coorddv1.Error
	// Unanswered reports that an attempt timed out.
	Unanswered()
	// Watch has the events of a session, and no longer those of another, reported to [Request.Event].
	Watch(session uint64)
	// Respond delivers the result.
	Respond(Result)
	// Secret draws 16 random bytes, and Jitter a duration around d.
	Secret() []byte
	Jitter(d time.Duration) time.Duration
	// Cluster returns the cluster's ID once all members know command version 7, and "" before.
	Cluster() string
	// Index returns a committed index, the later the better; 0: none.
	Index() uint64
	// Disconnected reports whether the caller has closed its side of the connection. It may still read the response.
	Disconnected() bool
	// NoQuorum reports whether the node has been without a leader for much longer than an election takes.
	NoQuorum() bool
}

// Key is an Idempotency-Key, bound to the caller's login.
type Key interface {
	Nonce() []byte
	// Seal encrypts what the cluster stores for retries, and Open decrypts it.
	Seal(plain []byte) []byte
	Open(sealed []byte) ([]byte, bool)
}

// Token identifies a hold's session.
type Token struct {
	Session uint64
	Secret  []byte
	Cluster string // "": any
}

// Op is what a request does.
type Op uint8

// The operations.
const (
	Acquire Op = iota // with Spec.Job, only if the job is not done
	Renew             // with Spec.Proclaim, also sets the value
	Release           // the hold of Spec.Token, or else what the acquire with Spec.Key holds or waits for
	Finish            // marks a job as done and releases its lock
)

// Spec is a parsed HTTP request.
type Spec struct {
	Op        Op
	Name      string
	Take      *coorddv1.LockTakeRequest // the parameters that the caller wrote
	Owner     string                    // used if Take has none
	Job       *coorddv1.LockOnceRequest // nil: not a job
	Key       Key                       // nil: none
	KeepPlace bool                      // a wait with a key outlives the connection
	Token     Token
	Proclaim  *coorddv1.ElectionProclaimRequest
	Timeout   time.Duration // of one command, resends included
}

// Result is the response to a request.
type Result struct {
	Err       *coorddv1.Error
	Token     Token
	Fence     uint64
	ExpiresIn time.Duration
	JobKey    string
	JobDone   bool
	Warning   string         // about the job's key
	Mark      *coorddv1.Mark // of a job that is done; nil if it could not be read
}

// Request is one HTTP request in flight.
type Request struct {
	Spec
	env   Env
	began time.Duration

	current  *exchange // nil: no command is in flight
	attempts uint64    // sent so far
	open     []attempt // sent and not answered, as far as that still matters
	executed bool      // a command of this request was executed, or may have been

	secret, nonce []byte        // of the take that this request sends
	session       Token         // that the request holds or waits in; zero: none, or not known
	joined        bool          // an earlier request with the same key opened the session
	lastWait      time.Duration // of that take
	jobKey        string
	jobWarning    string
	ttl           time.Duration
	safe          time.Duration // the session lives at least until then
	fence         uint64

	waiting        bool
	pollAt, overAt time.Duration

	responded  bool
	afterwards Token  // an empty session to close after the response
	fallback   Result // the response if cleanup is not confirmed by fallbackAt
	fallbackAt time.Duration
}

// New returns a request that has sent nothing yet.
func New(env Env, spec Spec) *Request {
	return &Request{Spec: spec, env: env, pollAt: never, overAt: never, fallbackAt: never}
}

// Start sends the first command.
func (r *Request) Start() {
	r.began, r.lastWait = r.env.Now(), r.Take.GetWait().AsDuration()
	switch {
	case r.Op == Acquire && r.Job != nil:
		r.beginJob()
	case r.Op == Acquire:
		r.acquire()
	case r.Op == Renew:
		r.renew()
	case r.Op == Release:
		r.release()
	default:
		r.finishJob()
	}
}

// Done reports whether the request has responded and has finished its cleanup.
func (r *Request) Done() bool { return r.responded && r.current == nil }

// Deadline returns when [Request.Tick] is due.
func (r *Request) Deadline() time.Duration {
	at := min(r.pollAt, r.overAt, r.fallbackAt)
	if x := r.current; x != nil {
		at = min(at, x.resendAt, x.deadline)
	}
	return at
}

// Tick handles one timeout that is due.
func (r *Request) Tick() {
	switch now, x := r.env.Now(), r.current; {
	case now >= r.fallbackAt:
		r.respond(r.fallback)
	case now >= r.overAt:
		r.overdue()
	case now >= r.pollAt:
		r.poll()
	case x != nil && now >= x.deadline:
		r.expire(x)
	case x != nil && now >= x.resendAt:
		r.resend(x)
	}
}

// Abort ends the request early. The caller gets cause if the request had no effect. With leave, the caller is gone, and a wait with a key
// leaves the queue. Without, it keeps its place for a retry at another node.
func (r *Request) Abort(cause *coorddv1.Error, leave bool) {
	if r.responded || r.fallbackAt != never {
		return
	}
	r.stop()
	queued := r.fence == 0 && r.mayHold() && r.Take.GetWait().AsDuration() > 0
	r.fail(cause)
	if leave && queued && r.Key != nil && !r.KeepPlace {
		r.leaveQueue()
	}
}

// Undelivered reports that the response did not reach the caller. Without a key, the caller cannot recover a grant, so it is released.
func (r *Request) Undelivered() {
	if r.Op == Acquire && r.Key == nil && r.Done() && r.session.Session != 0 {
		r.closeSession(func(bool) {})
	}
}

// stop abandons the wait and the command in flight.
func (r *Request) stop() {
	r.waiting, r.pollAt, r.overAt = false, never, never
	r.end()
}

func (r *Request) respond(result Result) {
	if r.fallbackAt = never; !r.responded {
		r.responded, result.Warning = true, r.jobWarning
		r.env.Respond(result)
	}
	if r.afterwards.Session != 0 && r.current == nil {
		r.session, r.afterwards = r.afterwards, Token{}
		r.closeSession(func(bool) {})
	}
}

// respondBy responds with result unless the request responds within confirmTimeout.
func (r *Request) respondBy(result Result) {
	if !r.responded {
		r.fallback, r.fallbackAt = result, r.env.Now()+confirmTimeout
	}
}

// fail responds with an error, or with an unknown outcome if the error would claim too much.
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

// unknown is the result of a request that ended with err and may have had an effect.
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

// extendSafe extends safe by a response to an attempt that was sent at sent. until is the end of a hold with max_hold, 0 for none.
func (r *Request) extendSafe(sent time.Duration, now, deadline, until int64) {
	if until != 0 && until < deadline {
		deadline, r.safe = until, 0
	}
	term := lease.NewTerm(lease.Instant{Mono: sent}, lease.Instant{Mono: r.env.Now()}, now, deadline, lease.Drift)
	r.safe = max(r.safe, sent+term.Budget)
}

// grant is the result for the hold as it is known now.
func (r *Request) grant() Result {
	token := r.session
	token.Cluster = r.env.Cluster()
	return Result{Token: token, Fence: r.fence, ExpiresIn: max(0, r.safe-r.env.Now()), JobKey: r.jobKey}
}
