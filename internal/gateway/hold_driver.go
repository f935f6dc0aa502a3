package gateway

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/gateway/hold"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
)

// commandTimeout limits one command of a lock request, including resends, unless Config.Timeout is
// set. It equals the Go client's default.
const commandTimeout = 5 * time.Second

// driver runs a hold.Request with NATS and the system clock. The request makes all decisions.
type driver struct {
	driverState

	// The fields below are reused for the next request.
	inputs  chan input
	timer   *time.Timer
	replies map[uint64]proto.Message
	denial  denial // of the latest attempt
	body    []byte // encoding buffer
	random  []byte // random bytes that no request has used
}

// driverState is the part of a driver that belongs to one request.
type driverState struct {
	c       *call
	request hold.Request
	id      uint64 // in the caller's inbox
	attempt uint64 // the latest attempt
	events  *nats.Subscription
	watched bool // the request has subscribed to events
	plain   plainTakes
	payload admit.Lease

	result    hold.Result
	responded bool
	canceled  bool // the leader has confirmed that the request left the queue
}

// maxKeptBody is the largest encoding buffer that an idle or waiting driver keeps.
const maxKeptBody = 1024

// newDriver returns a driver for c. Call close after use.
func (c *call) newDriver() (_ *driver, err error) {
	c.endTurn()
	d, _ := c.g.drivers.Get().(*driver)
	if d == nil {
		d = &driver{
			inputs:  make(chan input, 8),
			timer:   time.NewTimer(commandTimeout),
			replies: make(map[uint64]proto.Message),
		}
		d.denial.notify = d.deliverDenial
	}
	d.c = c
	if d.id, err = c.x.inbox.open(c.x.nc, d.inputs); err != nil {
		d.close()
		return nil, err
	}
	return d, nil
}

// run executes a lock request and calls respond on success. Cleanup continues after run returns.
// respond must not retain the result.
func (c *call) run(spec hold.Spec, respond func(*hold.Result) error) error {
	d, err := c.newDriver()
	if err != nil {
		return err
	}
	d.payload = c.payload // the cleanup can outlast the call
	c.payload = admit.Lease{}
	key, _ := spec.Key.(*idempotencyKey)
	if err := d.plain.begin(c, key); err != nil {
		d.close()
		return err
	}
	c.params = nil // spec has the decoded values, and a wait must not keep a second copy
	spec.Name = c.name()
	spec.Timeout = cmp.Or(c.g.cfg.Timeout, commandTimeout)
	c.relay.Wait = min(spec.Take.GetWait().AsDuration(), spec.Timeout)
	if spec.Op == hold.Release || spec.Op == hold.Finish {
		c.relay.Caller = nil
	}
	d.request = *hold.New(d, spec)
	d.request.Start()
	ctx, conn := c.ctx, context.Background()
	if c.wait != nil {
		conn = c.r.Context()
	}
	displaced := false
	for !d.responded {
		d.countWait()
		cause := d.step(ctx, conn)
		if cause == errDisplaced && d.finishGrant() {
			continue
		}
		if cause == errDisplaced && d.watched && d.request.ShortenPoll(rejectionDelay) {
			ctx = c.g.ctx
			continue
		}
		if cause != nil {
			displaced = cause == errDisplaced
			stopping := c.g.ctx.Err() != nil || cause == errStopping
			retryExpected := stopping || cause == ErrStaleCertificate
			d.request.Abort(errorOf(cause), !retryExpected)
			if errors.Is(cause, context.Canceled) {
				err = cause
			}
			// An aborted request produces a result within a second.
			ctx, conn = context.Background(), context.Background()
		}
	}
	if d.result.Queued {
		c.respondState(http.StatusAccepted, "QUEUED")
	} else if d.result.Err == nil {
		if err = respond(&d.result); err != nil {
			d.request.Undelivered()
		}
	} else if err == nil {
		err = asError(d.result.Err)
		if displaced && (codeOf(err) == coorddv1.CodeBusy || key != nil && d.confirmCancel()) {
			err = errDisplaced // unlike the result, it has the delay
		}
	}
	if d.request.Done() {
		d.close()
		return err
	}
	c.inBackground(2*hold.CleanupTimeout, func(context.Context) {
		defer d.close()
		for !d.request.Done() && d.step(c.x.closed, context.Background()) == nil {
		}
	})
	return err
}

// countWait counts the request among the waits once it is in the queue, or is waiting for a leader.
func (d *driver) countWait() {
	c := d.c
	switch {
	case c.wait == nil, d.request.Granted():
	case d.watched && c.tenant == unverified:
		c.verifyTenant()
		c.countLong()
	case c.slot != nil:
	case c.x.displaced.Load() && d.watched:
		c.cancel(errDisplaced)
	case d.watched, d.Now() > cmp.Or(c.g.cfg.Timeout, commandTimeout):
		c.countLong()
	}
}

// finishGrant reports whether a displaced request has been granted, and if so performs its next step.
func (d *driver) finishGrant() bool {
	for len(d.inputs) > 0 && !d.responded {
		d.receive(<-d.inputs)
	}
	if d.responded {
		return true
	}
	return d.request.Granted() && d.step(d.c.g.ctx, d.c.r.Context()) == nil
}

// confirmCancel reports whether a request with a key has left the queue without a grant. Otherwise
// its outcome is unknown, and a retry recovers the grant or the place.
func (d *driver) confirmCancel() bool {
	ctx, cancel := context.WithTimeout(d.c.g.ctx, time.Second)
	defer cancel()
	for !d.request.Done() && d.step(ctx, context.Background()) == nil {
	}
	return d.canceled
}

// step feeds the request one input or timeout. If ctx or conn is canceled first, step returns the
// cause.
func (d *driver) step(ctx, conn context.Context) error {
	d.timer.Reset(d.request.Deadline() - d.Now())
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-conn.Done():
		return context.Cause(conn)
	case in := <-d.inputs:
		d.receive(in)
	case <-d.timer.C:
		select {
		case in := <-d.inputs: // prefer input if both are ready after a stall
			d.receive(in)
		default:
			d.request.Tick()
		}
	}
	return nil
}

func (d *driver) receive(in input) {
	if in.session != 0 {
		if e := new(coorddv1.Event); readMessage(in.msg.Data, e) == nil {
			d.request.Event(in.session, e)
		}
		return
	}
	reply, ok := d.replies[in.attempt]
	if !ok {
		return
	}
	delete(d.replies, in.attempt)
	if in.err == nil {
		in.err = decodeResponse(in.msg, reply)
	}
	if in.err == nil {
		in.err = d.plain.received(d.c, in.attempt, reply)
	}
	if in.err == nil {
		d.c.relay.RecordAdmission()
	} else if retry.ClassOfResponse(in.err) == retry.Throttled {
		d.c.relay.Prioritize()
	}
	if r, ok := reply.(*coorddv1.LockTakeReply); ok {
		r.Holders = nil // the request may keep the reply, and has no use for the holders' metadata
	}
	if r, ok := reply.(*coorddv1.LockCancelReply); ok && in.err == nil {
		d.canceled = r.GetState() == coorddv1.LockCancelReply_CANCELLED
	}
	d.request.Receive(in.attempt, in.err)
}

// decodeResponse decodes a response into reply, or returns its error.
func decodeResponse(m *nats.Msg, reply proto.Message) *coorddv1.Error {
	switch {
	case noResponders(m):
		return errNoLeader.reason
	case m.Header.Get(coorddv1.ErrorCodeHeader) != "":
		if failure := new(coorddv1.ErrorReply); readMessage(m.Data, failure) == nil && failure.GetError() != nil {
			return failure.GetError()
		}
	case readMessage(m.Data, reply) == nil:
		return nil
	}
	return coorddv1.NewError(coorddv1.CodeOutcomeUnknown, "malformed response from the leader")
}

// close ends all deliveries to the driver, and makes it available to another request.
func (d *driver) close() {
	g, x := d.c.g, d.c.x
	d.payload.Release()
	d.timer.Stop()
	x.denials.unwatch(&d.denial)
	d.Watch(0)
	x.inbox.forget(d.id)
	// An event handler can still run after Unsubscribe, and must not reach another request.
	if d.watched {
		return
	}
	for len(d.inputs) > 0 {
		<-d.inputs
	}
	clear(d.replies)
	d.driverState = driverState{}
	g.drivers.Put(d)
}

func (d *driver) deliverDenial() {
	denied := errDenied(verb.Publish, d.denial.subject)
	deliver(d.inputs, input{attempt: d.attempt, err: denied.reason})
}

var urgentHeader = nats.Header{verb.UrgentHeader: {"true"}}

// Send implements hold.Env, as do the methods below.
func (d *driver) Send(attempt uint64, verb, name string, urgent bool, request, reply proto.Message) *coorddv1.Error {
	d.plain.sending(attempt, request)
	body, err := proto.MarshalOptions{}.MarshalAppend(d.body[:0], request)
	if err != nil {
		return badRequest("failed to encode request: %v", err).reason
	}
	if cap(body) <= maxKeptBody {
		d.body = body // PublishMsg copies the bytes
	}
	x, subject := d.c.x, d.c.g.prefix+subjects.Client(d.c.ns, verb, name)
	x.denials.unwatch(&d.denial)
	d.attempt = attempt
	d.denial.subject = subject
	x.denials.watch(&d.denial)
	d.replies[attempt] = reply
	msg := nats.Msg{Subject: subject, Reply: x.inbox.subject(d.id, attempt), Data: body}
	if urgent {
		msg.Header = urgentHeader
	} else {
		msg.Header = d.c.priorityHeader()
	}
	switch err := x.nc.PublishMsg(&msg); {
	case err == nil:
		return nil
	case errors.Is(err, nats.ErrMaxPayload):
		return reject(coorddv1.CodeTooLarge, "request of %d bytes exceeds the NATS server's payload limit",
			len(body)).reason
	case errors.Is(err, nats.ErrReconnectBufExceeded), errors.Is(err, nats.ErrConnectionClosed):
		return reject(coorddv1.CodeNotLeader, "this node is not connected to NATS").reason
	default: // the request may have been partly written
		return reject(coorddv1.CodeOutcomeUnknown, "failed to publish to NATS: %v", err).reason
	}
}

// Watch subscribes to a session's events, or unsubscribes if session is 0. If subscribing fails,
// the request still polls.
func (d *driver) Watch(session uint64) {
	if d.events != nil {
		_ = d.events.Unsubscribe() // fails only on a closed connection
		d.events = nil
	}
	if session != 0 {
		d.watched = true
		d.events, _ = d.c.x.nc.Subscribe(d.c.g.prefix+subjects.Events(d.c.ns, session), func(m *nats.Msg) {
			deliver(d.inputs, input{session: session, msg: m})
		})
	}
}

// Secret allocates memory for several secrets at a time, and returns each secret only once.
func (d *driver) Secret() (secret []byte) {
	if len(d.random) == 0 {
		d.random = randomBytes(16 * hold.SecretBytes)
	}
	secret = d.random[:hold.SecretBytes:hold.SecretBytes]
	d.random = d.random[hold.SecretBytes:]
	return secret
}

func (d *driver) Cluster() string {
	if d.VersionLimit() < version.V030 {
		return ""
	}
	return d.c.g.cfg.Cluster()
}

func (d *driver) VersionLimit() uint32 { return d.c.g.cfg.VersionLimit() }

func (d *driver) Respond(r hold.Result) {
	d.result = r
	d.responded = true
}
func (d *driver) Now() time.Duration                   { return time.Since(d.c.arrived) }
func (d *driver) Unanswered()                          { d.c.x.inbox.check(d.c.x.nc) }
func (d *driver) Jitter(t time.Duration) time.Duration { return t/2 + rand.N(t) }
func (d *driver) Index() uint64                        { return d.c.g.cfg.Applied() }
func (d *driver) Disconnected() bool                   { return d.c.r.Context().Err() != nil }
func (d *driver) Retries(e *coorddv1.Error) bool       { return d.c.retries(e) }
func (d *driver) NoQuorum() bool                       { return d.c.g.noQuorum() }

// readMessage decodes a JSON or protobuf message from the service. It ignores unknown fields, which
// a newer service may send.
func readMessage(data []byte, m proto.Message) error {
	if len(data) > 0 && data[0] == '{' {
		return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, m)
	}
	return proto.Unmarshal(data, m)
}
