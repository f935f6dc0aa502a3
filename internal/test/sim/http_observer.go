package sim

import (
	"bytes"
	"slices"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	httphold "github.com/coordd/coordd/internal/gateway/hold"
	replicated "github.com/coordd/coordd/internal/machine"
)

// httpObserver checks gateway responses against the log. It sees each entry when the first node
// applies it, so any read that starts later must reflect at least that state.
type httpObserver struct {
	w        *world
	proposed map[position][]*message
	view     replicated.Reader
	sessions map[uint64]*httpSession
	live     []*httpSession
	byKey    map[httpKey][]*httpSession
	// Released keys, and the cluster time until which they cannot open a session.
	blocked map[httpKey]int64
	fence   uint64 // highest fencing token granted
}

// httpSession is a session opened by lock.take.
type httpSession struct {
	id             uint64
	by             *httpRequest
	jobKey         string
	once           bool // opened by a version 7 command
	fence          uint64
	opened         uint64 // log index
	granted        uint64 // log index, or 0 if not granted yet
	ended          uint64 // log index at which its wait or hold ended, or 0
	grantedAt      int64  // cluster time
	emptyAt        int64  // cluster time of that end, or of a later renewal
	values         []proclaimed
	holds, waiting bool
	forgotten      bool // closed with the nonce of its own key
}

// proclaimed is the value of a hold, starting at a log index.
type proclaimed struct {
	index uint64
	value []byte
}

// requestRecord is what the log and the response reveal about one request.
type requestRecord struct {
	began       uint64 // last applied index when the request started
	beganAt     int64  // its cluster time
	result      *httphold.Result
	respondedAt time.Duration // by the node's clock
	opened      []*httpSession
	executed    bool   // a command on an existing session took effect
	void        string // reason why the request may no longer open a session
	legacy      bool   // sent a version 5 lock.take
	left        bool   // the caller disconnected while waiting
	undelivered bool

	firstRenewal time.Duration // since the latest lock.take; 0 if none
}

func newHTTPObserver(w *world) httpObserver {
	return httpObserver{w: w, proposed: map[position][]*message{}, view: replicated.NewReplica().View(), sessions: map[uint64]*httpSession{}, byKey: map[httpKey][]*httpSession{},
		blocked: map[httpKey]int64{}}
}

// observe checks the HTTP commands of an entry and returns the rest for the main observer.
func (t *httpObserver) observe(n *node, at position, cmds []replicated.Command, res *replicated.Result) ([]replicated.Command, *replicated.Result) {
	t.view = n.machine.service.View()
	calls := t.proposed[at]
	delete(t.proposed, at)
	var others []replicated.Command
	rest := new(replicated.Result)
	for i := range cmds {
		if cmds[i].Namespace != httpNamespace {
			others, rest.Replies = append(others, cmds[i]), append(rest.Replies, res.Replies[i])
			continue
		}
		t.command(calls[i].http, &cmds[i], &res.Replies[i])
	}
	for _, e := range res.Events {
		if e.Namespace != httpNamespace {
			rest.Events = append(rest.Events, e)
		}
	}
	for i, c := range res.Changes {
		switch s := t.sessions[c.Session]; {
		case c.Namespace != httpNamespace:
			c.Ordinal -= uint32(i - len(rest.Changes))
			rest.Changes = append(rest.Changes, c)
		case c.Kind == replicated.TransitionGranted:
			s.fence, s.granted, s.grantedAt, t.fence = c.Fence, at.index, t.view.Now(), max(t.fence, c.Fence)
			fallthrough
		case c.Kind == replicated.TransitionProclaimed:
			s.values = append(s.values, proclaimed{at.index, c.Value})
		}
	}
	t.followSessions()
	return others, rest
}

func (t *httpObserver) command(r *httpRequest, c *replicated.Command, reply *replicated.Reply) {
	w, index := t.w, t.view.Index()
	w.show("entry %d: kind %d %q of HTTP request %d, session %d seq %d: %s %+v %+v", index, c.Kind, c.Name, r.id, c.Session, c.Seq, reply.Code, reply.Lock, reply.Take)
	switch {
	case reply.Code == replicated.CodeRequestReused && replicated.As[*replicated.Take](c.Body) == nil:
		w.operated("HTTP: seq already used")
	case reply.Code == replicated.CodeRequestReused && c.Body.(*replicated.Take).AfterIndex != 0:
		if all := t.byKey[httpKey(c.Body.(*replicated.Take).Nonce)]; len(all) == 0 || all[len(all)-1].once {
			w.fail("entry %d rejects HTTP request %d as different from the first request with its key", index, r.id)
		}
	case reply.Code != replicated.OK:
	case replicated.As[*replicated.Take](c.Body) == nil:
		if r.executed = true; r.spec.Op != httphold.Acquire && notExecuted(r.result) {
			w.fail("entry %d executes a command of HTTP request %d, which already returned %s", index, r.id, r.result.Err.Code)
		}
		switch s, spec := t.sessions[c.Session], &r.spec; {
		case c.Kind == replicated.KindSessionKeepalive:
			s.emptyAt = t.view.Now()
		case c.Kind == replicated.KindSessionClose && spec.Op == httphold.Acquire && spec.Key != nil && spec.Job == nil && (s.holds || s.waiting):
			w.fail("entry %d: HTTP request %d closes session %d, on which a retry with its key relies", index, r.id, s.id)
		case c.Kind == replicated.KindSessionClose && spec.ForgetNonce != nil:
			t.closedWithNonce(s, replicated.As[*replicated.Close](c.Body))
		}
	case reply.Session.ID == 0:
		w.operated("HTTP: lock.take superseded")
	case !reply.Take.Repeated:
		if r.void != "" {
			w.fail("entry %d opens a session for HTTP request %d, which %s", index, r.id, r.void)
		}
		s := &httpSession{id: reply.Session.ID, by: r, opened: index, once: c.Body.(*replicated.Take).AfterIndex != 0, jobKey: c.Body.(*replicated.Take).Metadata[coorddv1.OnceMetadata]}
		if !s.once {
			w.operated("HTTP: lock.take of version 5")
		}
		t.sessions[s.id], t.live, r.opened = s, append(t.live, s), append(r.opened, s)
		if key, ok := r.spec.Key.(httpKey); ok {
			if t.view.Now() < t.blocked[key] {
				w.fail("entry %d opens a session for HTTP request %d, whose key was released", index, r.id)
			}
			t.byKey[key] = append(t.byKey[key], s)
		}
	}
}

// closedWithNonce records whether a release with Idempotency-Release may drop the session's result.
// body is nil if the leader omitted the nonce.
func (t *httpObserver) closedWithNonce(s *httpSession, body *replicated.Close) {
	key, keyed := s.by.spec.Key.(httpKey)
	switch {
	case body == nil:
		t.w.operated("HTTP: result kept for an old member")
	case !keyed || key != httpKey(body.ForgetNonce):
		t.w.operated("HTTP: release with another key")
	default:
		s.forgotten = true
		if s.once && s.granted != 0 {
			t.blocked[key] = max(t.blocked[key], s.grantedAt+int64(httphold.Remember))
			t.w.operated("HTTP: result forgotten")
		}
	}
}

// followSessions records what each session holds and checks that empty sessions do not linger too
// long.
func (t *httpObserver) followSessions() {
	if len(t.live) == 0 {
		return
	}
	infos := t.view.Sessions(httpNamespace, "", 0, len(t.live)+1)
	t.live = slices.DeleteFunc(t.live, func(s *httpSession) bool {
		var info replicated.SessionInfo
		lives := len(infos) > 0 && infos[0].ID == s.id
		if lives {
			info, infos = infos[0], infos[1:]
		}
		if s.holds, s.waiting = info.Holds > 0, info.Waits > 0; s.holds || s.waiting {
			return false
		}
		if s.ended == 0 {
			if s.ended, s.emptyAt = t.view.Index(), t.view.Now(); lives && s.once {
				t.w.operated("HTTP: session lingers")
			}
		}
		// A new leader extends a session to at most twice its TTL.
		if lives && s.once && info.Deadline > s.emptyAt+2*int64(httphold.Linger) {
			t.w.fail("session %d of HTTP request %d has been empty since %v but lives until %v", s.id, s.by.id, time.Duration(s.emptyAt), time.Duration(info.Deadline))
		}
		return !lives
	})
}

func notExecuted(r *httphold.Result) bool {
	return r != nil && (r.Err.GetCode() == coorddv1.CodeNotLeader || r.Err.GetCode() == coorddv1.CodeBusy)
}

func (t *httpObserver) began(r *httpRequest) { r.began, r.beganAt = t.view.Index(), t.view.Now() }

// sending checks that a poll renews its place for less than a TTL, since its caller may be frozen.
// A grant with max_hold can cause one more renewal.
func (t *httpObserver) sending(r *httpRequest, c *replicated.Command) {
	switch {
	case r.spec.Poll == 0 || r.spec.Take.GetMaxHold() != nil:
	case c.Kind != replicated.KindSessionKeepalive:
		r.firstRenewal = 0
	case r.firstRenewal == 0:
		r.firstRenewal = r.Now()
	case r.Now()-r.firstRenewal > r.spec.Take.GetTtl().AsDuration():
		t.w.fail("HTTP request %d is a poll, but still renews its place after %v", r.id, r.Now()-r.firstRenewal)
	}
}

// responded checks a response when it is sent.
func (t *httpObserver) responded(r *httpRequest, result *httphold.Result) {
	if r.result != nil {
		t.w.fail("HTTP request %d responds twice", r.id)
	}
	r.result, r.respondedAt = result, r.Now()
	code := result.Err.GetCode()
	if code != "" {
		t.w.operated("HTTP: " + code)
	}
	switch op := r.spec.Op; {
	case code == coorddv1.CodeTimeout || code == coorddv1.CodeOutcomeUnknown:
	case code != "" && op == httphold.Acquire:
		t.empty(r, "returned "+code)
		t.sameGrant(r)
	case notExecuted(result) && r.executed:
		t.w.fail("HTTP request %d returns %s but was executed", r.id, code)
	case code == coorddv1.CodeNotHeld && op == httphold.Renew && t.sessions[r.spec.Token.Session].holds:
		t.w.fail("HTTP request %d returns %s but its session holds the lock", r.id, code)
	case result.Queued:
		t.sameGrant(r)
		t.w.operated("HTTP: poll ended in the queue")
	case code == "":
		t.visible(r)
		t.withinMaxHold(r)
		t.sameGrant(r)
	}
}

// empty checks that a request has no hold or wait, and forbids it to get one later.
func (t *httpObserver) empty(r *httpRequest, why string) {
	r.void = why
	for _, s := range r.opened {
		if s.holds || s.waiting {
			t.w.fail("HTTP request %d %s, but its session %d holds the lock (%t) or waits (%t)", r.id, why, s.id, s.holds, s.waiting)
		}
	}
}

// visible checks that the log reflects a successful request.
func (t *httpObserver) visible(r *httpRequest) {
	w, result, spec := t.w, r.result, &r.spec
	s := t.sessions[max(result.Token.Session, spec.Token.Session)]
	switch {
	case result.JobDone:
		mark, done := t.view.Mark(httpNamespace, spec.Name, result.JobKey)
		if !done || spec.Op == httphold.Finish && mark.Session != s.id {
			w.fail("HTTP request %d reports job %q as done; its mark is %+v", r.id, result.JobKey, mark)
		}
		w.operated("HTTP: job done")
	case spec.Op == httphold.Release && s != nil:
		if s.ended == 0 {
			w.fail("HTTP request %d reports session %d as released, but it holds the lock", r.id, s.id)
		}
	case spec.Op == httphold.Release:
		t.releasedByKey(r)
	case s == nil || s.fence == 0 || s.fence != result.Fence || spec.Op == httphold.Acquire && s.jobKey != result.JobKey:
		w.fail("HTTP request %d is granted fence %d for the job %q; the log has %+v", r.id, result.Fence, result.JobKey, s)
	case spec.Op == httphold.Renew && !r.executed:
		w.fail("HTTP request %d renews session %d without an entry", r.id, s.id)
	case spec.Proclaim != nil:
		for i, p := range s.values {
			if bytes.Equal(p.value, spec.Proclaim.Value) && (i == len(s.values)-1 || s.values[i+1].index > r.began) {
				w.operated("HTTP: value proclaimed")
				return
			}
		}
		w.fail("HTTP request %d proclaims %q, which no read since entry %d could show", r.id, spec.Proclaim.Value, r.began)
	}
}

// withinMaxHold checks that the lease in a response ends before the lock's max_hold. A gateway
// cannot subtract the time that its clock missed; the caller counts from before the request.
func (t *httpObserver) withinMaxHold(r *httpRequest) {
	if t.w.wildClocks { // no lease is promised beyond the drift bound
		return
	}
	// Most seeds have more drift than a gateway allows for.
	drift := time.Duration(2 * t.w.drift * float64(t.w.now-r.arrivedAt))
	missed := r.n.suspendedFor - r.suspendedBefore + drift
	lock, _ := t.view.Lock(httpNamespace, r.spec.Name)
	for _, h := range lock.Holders {
		left := time.Duration(max(0, h.Until-t.view.Now()))
		if h.Fence == r.result.Fence && h.Until != 0 && r.result.ExpiresIn > left+missed {
			t.w.fail("HTTP request %d reports a lease of %v, but its max_hold ends in %v", r.id, r.result.ExpiresIn, left)
		}
	}
}

// releasedByKey checks that no hold or wait remains for the key. In version 5, later requests may
// still acquire the lock.
func (t *httpObserver) releasedByKey(r *httpRequest) {
	t.w.operated("HTTP: released by key")
	key := r.spec.Key.(httpKey)
	if !r.legacy {
		t.blocked[key] = max(t.blocked[key], r.beganAt+int64(httphold.Remember))
	}
	for _, s := range t.byKey[key] {
		if s.ended == 0 && (!r.legacy || s.opened <= r.began) {
			t.w.fail("HTTP request %d releases by key, but session %d remains", r.id, s.id)
		}
	}
}

// sameGrant checks that a retry with a key returns the grant that was made before the retry
// started, or NOT_HELD if the holder has dropped that result.
func (t *httpObserver) sameGrant(r *httpRequest) {
	key, keyed := r.spec.Key.(httpKey)
	if !keyed || r.spec.Op != httphold.Acquire || r.legacy || notExecuted(r.result) || r.result.JobDone {
		return
	}
	for _, s := range t.byKey[key] {
		switch remembered := t.view.Now() < s.grantedAt+int64(httphold.Remember); {
		case !s.once || s.granted == 0 || s.granted > r.began || !s.holds && !remembered:
		case s.forgotten && r.result.Err.GetCode() == coorddv1.CodeNotHeld:
			t.w.operated("HTTP: duplicate of a forgotten result rejected")
		case r.result.Token.Session != s.id || r.result.Fence != s.fence:
			t.w.fail("HTTP request %d gets %s, fence %d; its key was granted fence %d at %v", r.id, r.result.Err.GetCode(), r.result.Fence, s.fence, time.Duration(s.grantedAt))
		case r.spec.Job.GetPer() != nil && s.jobKey != t.w.periodKey(r.spec.Job.Per):
			t.w.operated("HTTP: retry in another period")
		case s.holds:
			t.w.operated("HTTP: retry got the same grant")
		default:
			t.w.operated("HTTP: retry got an ended grant")
		}
	}
}

// finished checks a request's cleanup, unless the cleanup timed out. Version 5 lock.take commands
// cannot be cancelled while in flight.
func (t *httpObserver) finished(r *httpRequest) {
	if r.spec.Op != httphold.Acquire || r.legacy || r.Now()-r.respondedAt >= httphold.CleanupTimeout-2*time.Second {
		return
	}
	switch failed := r.result.Err != nil; {
	case r.spec.Key == nil && (failed || r.undelivered || r.result.JobDone):
		t.empty(r, "ended without a grant for its caller")
	case failed && r.left && !r.spec.KeepPlace && !r.g.stopped:
		for _, s := range r.opened {
			if s.waiting {
				t.w.fail("the caller of HTTP request %d disconnected, but session %d still waits", r.id, s.id)
			}
		}
	}
}
