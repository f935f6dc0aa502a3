package sim

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	httphold "github.com/coordd/coordd/internal/gateway/hold"
)

const (
	// FirstHTTPSeed is the first of a million seeds that all have HTTP callers. After those, every
	// fourth seed without scheduled jobs has them. Earlier seeds have none, so changes here do not
	// invalidate the seeds recorded for other mutants.
	FirstHTTPSeed = 1_000_000
	// firstForgetSeed is the offset, in each million seeds, from which all HTTP callers send
	// Idempotency-Release. Below that offset, only the seeds that end in 8 or 9 do.
	firstForgetSeed = 100

	// httpNamespace separates HTTP callers from the other clients, which have their own observer.
	httpNamespace = "http"
	// callerTimeout is how long a caller waits for a response, in addition to its lock wait.
	callerTimeout = 3 * time.Second
)

// httpOps lists the events that must occur in a run of many seeds with HTTP callers.
var httpOps = []string{"HTTP: gateway restarted", "HTTP: caller disconnected", "HTTP: command resent", "HTTP: lost command", "HTTP: late command",
	"HTTP: lost response", "HTTP: late response", "HTTP: lost event", "HTTP: request lost", "HTTP: request late",
	"HTTP: request duplicated",
	"HTTP: response lost", "HTTP: lock.take superseded", "HTTP: lock.take of version 5",
	"HTTP: retry got the same grant", "HTTP: retry got an ended grant",
	"HTTP: retry in another period", "HTTP: value proclaimed", "HTTP: seq already used", "HTTP: job done",
	"HTTP: released by key", "HTTP: session lingers", "HTTP: poll ended in the queue",
	"HTTP: result forgotten", "HTTP: result kept for an old member", "HTTP: release with another key",
	"HTTP: duplicate of a forgotten result rejected",
	"HTTP: LOCKED", "HTTP: WAIT_TIMEOUT", "HTTP: NOT_HELD", "HTTP: NOT_LEADER", "HTTP: BUSY", "HTTP: TIMEOUT"}

// httpWorld holds the HTTP callers and gateways of a run.
type httpWorld struct {
	w                  *world
	observer           httpObserver
	gateways           map[nodeLife]*gateway
	lossRate, lateRate int // one message in this many
	callers, requests  int // counters
}

type nodeLife struct {
	n    *node
	life int
}

func newHTTPWorld(w *world) *httpWorld {
	seed := w.opt.Seed
	if seed < FirstHTTPSeed || seed >= 2*FirstHTTPSeed && seed%4 != 0 || isScheduleSeed(seed) || isQuotaSeed(seed) {
		return nil
	}
	rnd := newStream(seed, "http", 0)
	return &httpWorld{w: w, observer: newHTTPObserver(w), gateways: map[nodeLife]*gateway{}, lossRate: 4 << rnd.intn(6), lateRate: 4 << rnd.intn(5)}
}

// forgets reports whether the run has HTTP callers that send Idempotency-Release.
func (h *httpWorld) forgets() bool {
	return h != nil && (h.w.opt.Seed%FirstHTTPSeed >= firstForgetSeed || h.w.opt.Seed%10 >= 8)
}

// act starts a caller, or restarts a gateway.
func (h *httpWorld) act() {
	w := h.w
	if w.faulty && w.chance(25) {
		h.restartGateway(w.anyNode(), w.between(10*time.Millisecond, time.Second))
		return
	}
	h.callers++
	c := &httpCaller{h: h, rnd: stream{w.act.next()}, steps: 24}
	c.choose()
	c.acquire()
}

// httpCaller competes for one lock, election or job, following the documented rules.
type httpCaller struct {
	h     *httpWorld
	rnd   stream
	post  httphold.Spec
	steps int // remaining requests
}

func (c *httpCaller) choose() {
	rnd, w := &c.rnd, c.h.w
	m := &coorddv1.LockTakeRequest{Mode: coorddv1.Mode_EXCLUSIVE, Ttl: durationpb.New(rnd.between(time.Second, 4*time.Second)), Wait: durationpb.New(0)}
	if rnd.chance(3) {
		m.Ttl = durationpb.New(time.Hour) // so that expiry does not hide a leak
	}
	if rnd.chance(2) {
		m.Wait = durationpb.New(rnd.between(20*time.Millisecond, 2*time.Second))
	}
	if rnd.chance(8) {
		m.MaxHold = durationpb.New(rnd.between(50*time.Millisecond, 2*time.Second))
	}
	c.post = httphold.Spec{Op: httphold.Acquire, Take: m}
	kind := "lock"
	switch rnd.intn(6) {
	case 0:
		m.Mode = coorddv1.Mode_SHARED
	case 1, 2:
		kind, m.Value = "election", []byte("new")
	case 3:
		kind, c.post.Job = "job", &coorddv1.LockOnceRequest{Key: fmt.Sprint("key ", rnd.intn(3))}
		if rnd.chance(2) {
			c.post.Job = &coorddv1.LockOnceRequest{Per: durationpb.New(time.Second)}
		}
	}
	// Rotate the names, because a crashed caller may block one for an hour.
	c.post.Name = fmt.Sprint(kind, "/", int64(w.now/(150*w.opt.Pace.Client)), "/", rnd.intn(2))
	if !rnd.chance(3) {
		c.post.Key, c.post.KeepPlace = keyOfCaller(c.h.callers), rnd.chance(3)
	}
	if c.post.KeepPlace && w.opt.Seed%10 == 7 {
		c.post.Poll = 1 + rnd.between(0, 4*time.Second)>>(4*rnd.intn(4))
		m.Wait = durationpb.New(4 * m.Wait.AsDuration())
	}
}

// send sends a request to a random node, through a network and proxy that drop, delay and
// duplicate. It calls then with nil if no response arrives.
func (c *httpCaller) send(spec httphold.Spec, then func(*httphold.Result)) {
	h, w, rnd := c.h, c.h.w, &c.rnd
	if c.steps--; c.steps < 0 || w.idle {
		return
	}
	var r *httpRequest
	over := false
	end := func(result *httphold.Result) {
		if !over {
			over = true
			w.after(rnd.between(0, 30*time.Millisecond), func() { then(result) })
		}
	}
	deliver := func(reply func(*httphold.Result)) *httpRequest {
		spec.Name, spec.Owner = c.post.Name, fmt.Sprint("address ", rnd.intn(2))
		return h.accept(w.nodes[rnd.intn(len(w.nodes))], spec, stream{rnd.next()}, reply)
	}
	arrive := func() {
		r = deliver(func(result *httphold.Result) {
			if w.faulty && rnd.chance(12) {
				w.operated("HTTP: response lost")
				result = nil
			}
			end(result)
		})
		if r == nil {
			end(nil)
		} else if over {
			r.disconnect()
		}
	}
	switch fault := rnd.intn(30); {
	case w.faulty && fault == 0:
		w.operated("HTTP: request lost")
	case w.faulty && fault == 1:
		w.operated("HTTP: request late")
		w.after(rnd.between(100*time.Millisecond, 4*time.Second), arrive)
	case w.faulty && fault <= 4 && (spec.Key != nil || spec.Op != httphold.Acquire):
		w.operated("HTTP: request duplicated")
		w.after(rnd.between(0, time.Second>>rnd.intn(10)), func() { deliver(func(*httphold.Result) {}) })
		fallthrough
	default:
		w.after(rnd.between(0, time.Millisecond), arrive)
	}
	timeout := spec.Take.GetWait().AsDuration() + 3*callerTimeout
	if rnd.chance(5) {
		timeout = rnd.between(0, callerTimeout>>rnd.intn(10))
	}
	w.after(timeout, func() {
		if end(nil); r != nil {
			r.disconnect()
		}
	})
}

func uncertain(r *httphold.Result) bool {
	return r == nil || r.Queued || r.Err.GetRetryable()
}

// retry sends a request until its outcome is known.
func (c *httpCaller) retry(spec httphold.Spec, then func(*httphold.Result)) {
	c.send(spec, func(r *httphold.Result) {
		if uncertain(r) {
			c.retry(spec, then)
			return
		}
		then(r)
	})
}

func (c *httpCaller) acquire() {
	c.send(c.post, func(r *httphold.Result) {
		switch keyed := c.post.Key != nil; {
		case uncertain(r) && keyed && c.rnd.chance(4):
			c.release(httphold.Token{})
		case uncertain(r) && keyed, r != nil && r.Err != nil && c.rnd.chance(3):
			c.acquire()
		case r != nil && r.Err == nil && !r.JobDone:
			c.use(r)
		}
	})
}

// use renews a hold for a while and then ends it.
func (c *httpCaller) use(grant *httphold.Result) {
	w, rnd := c.h.w, &c.rnd
	again := func(r *httphold.Result) {
		if uncertain(r) || r.Err == nil {
			w.after(rnd.between(0, 300*time.Millisecond>>rnd.intn(6)), func() { c.use(grant) })
		}
	}
	leads := c.post.Take.GetValue() != nil
	put := httphold.Spec{Op: httphold.Renew, Token: grant.Token}
	switch step := rnd.intn(12); {
	case leads && step < 10:
		put.Proclaim = &coorddv1.ElectionProclaimRequest{Value: []byte{'a' + byte(rnd.intn(2))}}
		if c.send(put, again); rnd.chance(6) {
			put.Proclaim = &coorddv1.ElectionProclaimRequest{Value: []byte("c")}
			c.send(put, func(*httphold.Result) {})
		}
	case step < 3:
		c.send(put, again)
	case step < 5 && c.post.Key != nil:
		c.send(c.post, again)
	case step == 5: // the caller crashes
	case c.post.Job != nil && step < 10:
		c.retry(httphold.Spec{Op: httphold.Finish, Token: grant.Token, Job: &coorddv1.LockOnceRequest{Key: grant.JobKey}, ForgetNonce: c.forgetNonce()}, func(*httphold.Result) {})
	case c.post.Key != nil && rnd.chance(4):
		c.release(httphold.Token{})
	default:
		c.release(grant.Token)
	}
}

// forgetNonce returns the Idempotency-Release of a release: nothing, the caller's key, or the key of
// any caller. Unlike a real gateway, the simulated one passes the nonce on while a member is too old,
// as if the gateway had not yet learned that member's version.
func (c *httpCaller) forgetNonce() []byte {
	switch {
	case !c.h.forgets() || c.rnd.chance(4):
		return nil
	case c.post.Key == nil || c.rnd.chance(4):
		return keyOfCaller(1 + c.rnd.intn(c.h.callers)).Nonce()
	}
	return c.post.Key.Nonce()
}

func keyOfCaller(n int) httpKey { return httpKey(fmt.Sprint("key of ", n)) }

// release releases by token or by key. Occasionally a retry of the POST follows, up to three
// minutes later.
func (c *httpCaller) release(token httphold.Token) {
	spec := httphold.Spec{Op: httphold.Release, Token: token}
	if token.Session == 0 {
		spec = c.post
		spec.Op = httphold.Release
	}
	spec.ForgetNonce = c.forgetNonce()
	c.retry(spec, func(*httphold.Result) {
		if c.post.Key != nil && c.rnd.chance(3) {
			c.h.w.after(c.rnd.between(0, 3*time.Minute>>c.rnd.intn(12)), c.acquire)
		}
	})
}
