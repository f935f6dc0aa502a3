package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client"
	"github.com/coordd/coordd/pkg/client/lease"
)

const (
	// longestWait bounds how long a request may wait for a lock.
	longestWait = time.Hour
	// remembered is for how long the answer to a request with an Idempotency-Key is kept at least, though its hold is over.
	remembered = 2 * time.Minute
	// unconfirmed bounds the tries to give up what nobody waits for any more. Past it the TTL does that.
	unconfirmed = 30 * time.Second
	// How often a wait with a key is looked at. A repeat has, as a rule, a broken request before it that is just leaving the queue.
	pollFirst, pollRepeat = 5 * time.Second, 500 * time.Millisecond
)

// hold is a lock that is held in a session of its own, or waited for.
type hold struct {
	c       *call
	name    string
	session client.SessionRef
	fence   uint64
	safe    time.Time // until then nobody else can have it
	ttl     time.Duration
	keyed   bool // another request may end it, by its key
	// poll bounds the time between two looks at a wait, which another request with its key may cancel without an event; 0: none can.
	poll time.Duration
}

// held is the answer to a POST.
type held struct {
	Name      string `json:"name"`
	Mode      string `json:"mode"`
	Fence     string `json:"fence"`
	Token     string `json:"token"`
	ExpiresIn string `json:"expires_in"`
}

// renewed is the answer to a PUT.
type renewed struct {
	Fence     string `json:"fence"`
	ExpiresIn string `json:"expires_in"`
}

func (h *hold) expiresIn() string {
	left := max(0, time.Until(h.safe)).Truncate(time.Millisecond)
	return fmt.Sprintf("%d.%03ds", left/time.Second, left%time.Second/time.Millisecond)
}

// trust takes what an answer says of the session's end, which counts from the sending of its question. until is the end of a hold that
// has one of its own (max_hold), 0 for none.
func (h *hold) trust(sent time.Time, now, deadline, until int64) {
	if until != 0 && until < deadline {
		deadline, h.safe = until, time.Time{}
	}
	term := lease.NewTerm(lease.Instant{}, lease.Instant{Mono: time.Since(sent)}, now, deadline, lease.Drift)
	if end := sent.Add(term.Budget); end.After(h.safe) {
		h.safe = end
	}
}

// answer writes an answer that is no message of the contract.
func (c *call) answer(v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	c.wrote = true
	writeJSON(c.w, 200, body)
	return nil
}

// triesOnce reports whether a request is for a lock that it does not wait for.
func (c *call) triesOnce() bool {
	wait := string(c.params["wait"])
	return c.route.verb == "lock.take" && (wait == "" || wait == `"0s"`)
}

// takeRequest reads the parameters of a POST.
func (c *call) takeRequest() (*coorddv1.LockTakeRequest, error) {
	shared := false
	if err := cmp.Or(c.params.take("shared", &shared), c.params.take("keep_place", &c.keepPlace)); err != nil {
		return nil, err
	}
	if _, ok := c.params["wait"]; !ok {
		c.params.set("wait", "0s")
	}
	m := new(coorddv1.LockTakeRequest)
	if err := c.params.into(m); err != nil {
		return nil, err
	}
	switch {
	case c.keepPlace && c.r.Header.Get(keyHeader) == "":
		return nil, badRequest("keep_place needs an %s, by which the place is found again", keyHeader)
	case m.GetWait().AsDuration() < 0:
		return nil, badRequest("wait is negative: it is 0s (try once) to %v", longestWait)
	case m.GetWait().AsDuration() > longestWait:
		return nil, badRequest("wait is at most %v: ask again for more", longestWait)
	case shared && m.GetLimit() > 0:
		return nil, badRequest("a lock is shared, or it has a limit")
	case shared:
		m.Mode = coorddv1.Mode_SHARED
	case m.GetLimit() > 0:
		m.Mode = coorddv1.Mode_SEMAPHORE
	default:
		m.Mode = coorddv1.Mode_EXCLUSIVE
	}
	if m.Owner == "" {
		if m.Owner = c.login.User; m.Owner == "" {
			m.Owner, _, _ = net.SplitHostPort(c.r.RemoteAddr)
		}
	}
	return m, nil
}

// take takes a lock, or waits for it: POST.
func take(c *call) error {
	m, err := c.takeRequest()
	if err != nil {
		return err
	}
	h, err := c.obtain(m)
	if err != nil {
		return err
	}
	return c.answer(h.held(m))
}

func (h *hold) held(m *coorddv1.LockTakeRequest) *held {
	t := token{session: h.session.Session, secret: h.session.Secret, mark: markOf(h.c.ns, h.name)}
	return &held{Name: h.name, Mode: m.GetMode().String(), Fence: strconv.FormatUint(h.fence, 10), Token: t.String(), ExpiresIn: h.expiresIn()}
}

// obtain sends takes until one is granted, or the wait is over.
func (c *call) obtain(m *coorddv1.LockTakeRequest) (*hold, error) {
	key, err := c.key()
	if err != nil {
		return nil, err
	}
	end := c.arrived.Add(m.GetWait().AsDuration())
	h, err := c.takeOnce(m, key)
	for err == errAgain && time.Now().Before(end) {
		if key == nil { // with one, a repeat has to be the same
			m.Wait = durationpb.New(time.Until(end))
		}
		h, err = c.takeOnce(m, key)
	}
	switch {
	case err == errAgain:
		return nil, errTimedOut(c.name())
	case err != nil:
		return nil, err
	}
	if c.ctx.Err() != nil && key == nil { // with a key somebody may come back for it
		h.giveUp()
		return nil, context.Cause(c.ctx)
	}
	return h, nil
}

// errAgain says that what was waited for is gone, and that the lock may be asked for once more.
var errAgain = errors.New("the wait ended with its session")

// takeOnce sends one take, and waits if the lock is not free.
func (c *call) takeOnce(m *coorddv1.LockTakeRequest, key *repeatable) (*hold, error) {
	secret := newSecret()
	m.Secret, m.Nonce = secret, newSecret()
	if key != nil {
		key.sign(m, secret)
	}
	var r coorddv1.LockTakeReply
	sent := time.Now()
	if err := c.op.Repeat(c.ctx, "lock.take", c.name(), m, &r); err != nil {
		switch {
		case key == nil && unclear(err):
			c.undo(m)
		case key != nil && !c.keepPlace && m.GetWait().AsDuration() > 0 && c.hungUp():
			c.leaveByKey(m, key)
		}
		return nil, err
	}
	if r.GetRepeated() && key != nil {
		var err error
		if secret, err = key.secretOf(&r); err != nil {
			return nil, err
		}
	}
	h := &hold{c: c, name: c.name(), session: client.SessionRef{Session: r.GetSession(), Secret: secret}, fence: r.GetFence(), ttl: r.GetTtl().AsDuration(), keyed: key != nil}
	if !r.GetEnded() {
		h.trust(sent, r.GetNow(), r.GetDeadline(), r.GetUntil())
	}
	if r.GetState() == coorddv1.LockAcquireReply_GRANTED {
		return h, nil
	}
	if key != nil && !c.keepPlace {
		if h.poll = pollFirst; r.GetRepeated() {
			h.poll = pollRepeat
		}
	}
	err := h.wait(c.ctx, m.GetWait().AsDuration())
	if err != nil && err != errAgain && key == nil { // with one, the same request may wait at another node, in the same place
		h.giveUp()
	}
	if err != nil && h.poll != 0 && c.hungUp() {
		c.later(min(h.ttl, unconfirmed), func(ctx context.Context) { c.leaveQueue(ctx, h.session) })
	}
	return h, err
}

// hungUp reports whether the request was ended by its caller, and not by a node that stops.
func (c *call) hungUp() bool { return errors.Is(context.Cause(c.ctx), context.Canceled) }

// unclear reports whether a request may have been executed though its answer is an error, and asking again may tell.
func unclear(err error) bool {
	if errors.Is(err, client.ErrClosed) { // for good
		return false
	}
	switch codeOf(err) {
	case coorddv1.CodeTimeout, coorddv1.CodeOutcomeUnknown, coorddv1.CodeNotLeader, coorddv1.CodeBusy:
		return true
	}
	return false
}

// undo gives up what a take may have got whose answer never came: sent again, it tells which session that is.
func (c *call) undo(m *coorddv1.LockTakeRequest) {
	c.later(unconfirmed, func(ctx context.Context) {
		var r coorddv1.LockTakeReply
		for ctx.Err() == nil {
			if err := c.op.Repeat(ctx, "lock.take", c.name(), m, &r); err == nil {
				c.endSession(ctx, client.SessionRef{Session: r.GetSession(), Secret: m.Secret})
				return
			} else if !unclear(err) {
				return
			}
		}
	})
}

// giveUp releases the lock, or leaves its queue, after the request.
func (h *hold) giveUp() {
	h.c.later(min(h.ttl, unconfirmed), func(ctx context.Context) { h.c.endSession(ctx, h.session) })
}

// leaveQueue ends a wait, but no hold: a repeat may have been answered with that. The session ends by its TTL.
func (c *call) leaveQueue(ctx context.Context, s client.SessionRef) {
	m := &coorddv1.LockCancelRequest{Ticket: TakeSeq}
	for unclear(c.op.ExecuteIn(ctx, s, "lock.cancel", c.name(), m, new(coorddv1.LockCancelReply))) && ctx.Err() == nil {
	}
}

// leaveByKey ends, after the request, the wait that a take may have begun whose answer never came. One that a repeat began stays.
func (c *call) leaveByKey(m *coorddv1.LockTakeRequest, key *repeatable) {
	own := m.GetSecret()
	c.later(unconfirmed, func(ctx context.Context) {
		s, err := c.sessionOf(ctx, m, key)
		for unclear(err) && ctx.Err() == nil {
			s, err = c.sessionOf(ctx, m, key)
		}
		if err == nil && bytes.Equal(s.Secret, own) {
			c.leaveQueue(ctx, s)
		}
	})
}

// endSession ends a hold's session, and tries until that is known.
func (c *call) endSession(ctx context.Context, s client.SessionRef) {
	for unclear(c.closeSession(ctx, s)) && ctx.Err() == nil {
	}
}

func (c *call) closeSession(ctx context.Context, s client.SessionRef) error {
	return c.op.Repeat(ctx, "session.close", "", &coorddv1.SessionCloseRequest{Session: s.Session, Secret: s.Secret}, new(coorddv1.SessionCloseReply))
}

// renew asks for the session's full TTL from now on, and says what it holds.
func (h *hold) renew(ctx context.Context) (*coorddv1.SessionReply, error) {
	var r coorddv1.SessionReply
	sent := time.Now()
	req := &coorddv1.SessionKeepaliveRequest{Session: h.session.Session, Secret: h.session.Secret}
	if err := h.c.op.Repeat(ctx, "session.keepalive", "", req, &r); err != nil {
		return nil, err
	}
	h.ttl = r.GetTtl().AsDuration()
	h.fence = 0
	var until int64
	for _, held := range r.GetHolds() {
		if held.GetName() == h.name {
			h.fence, until = held.GetFence(), held.GetUntil()
		}
	}
	h.trust(sent, r.GetNow(), r.GetDeadline(), until)
	return &r, nil
}

// renewHold renews a hold: PUT.
func renewHold(c *call) error {
	t, err := c.readToken()
	if err != nil {
		return err
	}
	h := &hold{c: c, name: c.name(), session: client.SessionRef{Session: t.session, Secret: t.secret}}
	r, err := h.renew(c.ctx)
	switch {
	case err != nil:
		return notHeld(err, h.name)
	case h.fence == 0:
		if len(r.GetWaits()) == 0 || r.GetWaits()[0].GetState() != coorddv1.Wait_QUEUED {
			h.giveUp() // nothing is left to renew
		}
		return refuse(coorddv1.CodeNotHeld, "the lock %q is not held with this token any more", h.name)
	}
	if value := c.params["value"]; value != nil {
		m := new(coorddv1.ElectionProclaimRequest)
		if err := c.params.into(m); err != nil {
			return err
		}
		m.Fence = h.fence
		if err := c.op.ExecuteIn(c.ctx, h.session, "election.proclaim", h.name, m, new(coorddv1.ElectionProclaimReply)); err != nil {
			return notHeld(err, h.name)
		}
	}
	return c.answer(&renewed{Fence: strconv.FormatUint(h.fence, 10), ExpiresIn: h.expiresIn()})
}

// heldOrKeyed returns the session of a token. Without one, it is what the POST with the same Idempotency-Key and parameters has, or
// waits in: who gives that up may never have had its answer. request makes its take. Session 0: there is none.
func (c *call) heldOrKeyed(request func() (*coorddv1.LockTakeRequest, error)) (client.SessionRef, error) {
	key, err := c.key()
	if err != nil || key == nil || c.r.Header.Get(tokenHeader) != "" {
		t, err := c.readToken()
		if err != nil {
			return client.SessionRef{}, err
		}
		return client.SessionRef{Session: t.session, Secret: t.secret}, nil
	}
	m, err := request()
	if err != nil {
		return client.SessionRef{}, err
	}
	return c.sessionOf(c.ctx, m, key)
}

// sessionOf returns the session of the take with a key, without making one. Session 0: there is none.
func (c *call) sessionOf(ctx context.Context, m *coorddv1.LockTakeRequest, key *repeatable) (client.SessionRef, error) {
	key.sign(m, newSecret())
	m.NotAfter = 1 // long ago: what was not taken before is not taken now
	var r coorddv1.LockTakeReply
	if err := c.op.Repeat(ctx, "lock.take", c.name(), m, &r); codeOf(err) == coorddv1.CodeDeadlineExceeded {
		return client.SessionRef{}, nil
	} else if err != nil {
		return client.SessionRef{}, err
	}
	secret, err := key.secretOf(&r)
	return client.SessionRef{Session: r.GetSession(), Secret: secret}, err
}

// notHeld says in terms of a lock what the service says of its session.
func notHeld(err error, name string) error {
	switch codeOf(err) {
	case coorddv1.CodeSessionExpired, coorddv1.CodeSessionUnknown, coorddv1.CodeNotHeld:
		return refuse(coorddv1.CodeNotHeld, "the lock %q is not held with this token: its time ran out, or it was released", name)
	case coorddv1.CodeDenied:
		var told *client.Error
		if errors.As(err, &told) && told.Details != nil { // by the service, not by NATS
			return refuse(coorddv1.CodeNotHeld, "the token is not one of %q", name)
		}
	}
	return err
}

// releaseHold releases a hold: DELETE. That may be repeated; who had lost the lock is told so.
func releaseHold(c *call) error { return c.release(c.takeRequest) }

func (c *call) release(request func() (*coorddv1.LockTakeRequest, error)) error {
	s, err := c.heldOrKeyed(request)
	if err != nil {
		return err
	}
	if s.Session != 0 {
		var r coorddv1.SessionCloseReply
		err := c.op.Repeat(c.ctx, "session.close", "", &coorddv1.SessionCloseRequest{Session: s.Session, Secret: s.Secret}, &r)
		if err != nil && codeOf(err) != coorddv1.CodeSessionExpired {
			return notHeld(err, c.name())
		}
		if r.GetReleased() == 0 && c.lostBy(s.Session) {
			return refuse(coorddv1.CodeNotHeld, "the lock %q was lost before this release: its time ran out, or it was taken away", c.name())
		}
	}
	return c.answer(map[string]string{"name": c.name(), "state": coorddv1.LockReleaseReply_RELEASED.String()})
}

// lostBy reports whether the lock's timeline still tells that a session lost it.
func (c *call) lostBy(session uint64) bool {
	var r coorddv1.LockWhyReply
	err := c.op.Ask(c.ctx, "lock.why", c.name(), new(coorddv1.LockWhyRequest), &r)
	return err == nil && slices.ContainsFunc(r.GetTimeline(), func(t *coorddv1.Transition) bool {
		return t.GetSession() == session && (t.GetKind() == coorddv1.Transition_EXPIRED || t.GetKind() == coorddv1.Transition_FORCED)
	})
}
