package machine

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/pkg/locks"
)

// digest is the first half of a SHA-256 sum.
type digest [16]byte

// session is the record of a live session. It may be modified in place only between a call to edit
// and the next View. Its slices are append-only or replaced, so views never see a change.
type session struct {
	stamp uint64 // Machine.stamp when this record was created

	id        uint64
	namespace string
	secret    SecretHash
	nonce     digest // nonce of the open request; zero if none
	openHash  uint64 // hash of the open command, compared on retries
	take      digest // ID of the acquire record; zero unless opened by lock.take with a nonce
	owner     string
	metadata  map[string]string
	cleanup   bool // derived from metadata; see CleanupMetadata

	ttl        int64
	deadline   int64
	renewed    int64 // cluster time of the last open, keepalive or resume
	generation uint64
	resumes    []resumed // most recent resumes, oldest first; never modified in place

	floor      uint64 // lowest seq that the client may still retry
	highest    uint64 // highest seq ever seen
	eventSeq   uint64 // last event emitted
	eventsSeen uint64 // last event that the client acknowledged
	replies    replyCache
	ended      endedTickets
	holds      int // live holds
	waits      int // queue positions, plus tickets at barriers and latches
	numbers    int // reserved numbers from gapless sequences

	fences fenceset.Digest // of the live holds; derived from the tickets

	guests       uint64 // number of guest seqs allocated
	guestReplies replyCache

	in *space // the namespace's counters; must not be read through a view
}

// resumed records one resume, identified by its nonce.
type resumed struct {
	nonce      digest
	generation uint64 // the generation that the resume created
}

// edit returns a session record that may be modified in place until the next View.
func (m *Machine) edit(s *session) *session {
	if s.stamp == m.stamp {
		return s
	}
	c := *s
	c.stamp = m.stamp
	c.replies = s.replies.copied()
	c.guestReplies = s.guestReplies.copied()
	c.ended = s.ended.copied()
	m.sessions.Set(c.id, &c)
	return &c
}

// setDeadline changes a session's expiry. The record must be writable (see edit).
func (m *Machine) setDeadline(s *session, deadline int64) {
	m.due.Delete(due{at: s.deadline, kind: dueSession, a: s.id})
	s.deadline = deadline
	m.due.Set(due{at: deadline, kind: dueSession, a: s.id})
}

// emit sends an event to a session's client and returns its event seq. The record must be writable
// (see edit).
func (m *Machine) emit(s *session, e Event) uint64 {
	s.eventSeq++
	e.Namespace = s.namespace
	e.Session = s.id
	e.Seq = s.eventSeq
	e.At = m.now
	m.events = append(m.events, e)
	return s.eventSeq
}

// authorize looks up the command's session and checks the sender's credentials. On failure it
// returns nil and an error reply, and changes nothing.
func (m *Machine) authorize(c *Command) (*session, Reply) {
	if c.Session == 0 {
		return nil, m.fail(CodeBadRequest, "session is required")
	}
	s, ok := m.sessions.Get(c.Session)
	if !ok {
		if c.Session <= m.lastSession {
			return nil, m.fail(CodeSessionExpired, "session %d has expired or was closed", c.Session)
		}
		return nil, m.fail(CodeSessionUnknown, "unknown session %d", c.Session)
	}
	right := subtle.ConstantTimeCompare(s.secret[:], c.Secret[:]) == 1
	if !right || s.namespace != c.Namespace {
		return nil, m.fail(CodeDenied, "wrong secret or namespace for session %d", c.Session)
	}
	// Skip the generation check for a resume, because the new process does not know the current
	// generation.
	if c.Kind != KindSessionResume && c.Generation != s.generation {
		return nil, m.fail(CodeSessionExpired, "session %d was resumed by another process", c.Session)
	}
	return s, Reply{}
}

// pastDeadline reports whether the command's deadline has passed.
func (m *Machine) pastDeadline(c *Command) bool {
	return c.NotAfter != 0 && m.now > c.NotAfter
}

func (m *Machine) deadlineExceeded() Reply {
	return m.fail(CodeDeadline, "request deadline (not_after) passed before execution")
}

// Open is the command to open a session. Command.Secret holds the hash of the session secret.
type Open struct {
	TTL      int64
	Owner    string
	Metadata map[string]string
	// Optional, up to 64 bytes; a retry with the same nonce and secret returns the same session.
	Nonce []byte
}

func (o *Open) fields(f fields, _ byte) fields {
	f.int(&o.TTL)
	f.string(&o.Owner)
	f.stringMap(&o.Metadata)
	f.bytes(&o.Nonce)
	return f
}

// Check validates the request and returns the error text, or "" if it is valid.
func (o *Open) Check() string {
	if o.TTL < MinTTL || o.TTL > MaxTTL {
		return fmt.Sprintf("invalid ttl %v: must be between %v and %v",
			time.Duration(o.TTL), time.Duration(MinTTL), time.Duration(MaxTTL))
	}
	return cmp.Or(CheckNonce(o.Nonce), CheckText("owner", o.Owner, MaxOwnerBytes), CheckMetadata(o.Metadata))
}

// Size estimates the encoded size of the command, excluding its namespace.
func (o *Open) Size() int { return len(o.Owner) + len(o.Nonce) + metadataSize(o.Metadata) }

// OpensSession reports whether the purpose of the command is a new session. A lock.take that only
// cancels or looks up an earlier one has an expired deadline or sets Abandon.
func (c *Command) OpensSession() bool {
	take, isTake := c.Body.(*Take)
	return c.Kind == KindSessionOpen || isTake && !take.Abandon && c.NotAfter != 1
}

// open creates a session, or returns the one previously created with the same nonce and secret.
func (m *Machine) open(c *Command, hash uint64) Reply {
	if r, bad := m.badNamespace(c); bad {
		return r
	}
	o := c.Body.(*Open)
	if bad := o.Check(); bad != "" {
		return m.fail(CodeBadRequest, "%s", bad)
	}
	if c.Secret == (SecretHash{}) {
		return m.fail(CodeBadRequest, "session secret is required")
	}
	var nonce digest
	if len(o.Nonce) > 0 {
		nonce = openDigest(c)
		if id, ok := m.nonces[nonce]; ok {
			return m.replyToRetriedOpen(id, hash)
		}
	}
	s, rejection := m.newSession(c, o.Owner, o.TTL)
	if s == nil {
		return rejection
	}
	s.nonce = nonce
	s.openHash = hash
	s.metadata = o.Metadata
	m.begin(s)
	return m.sessionReply(s)
}

// newSession builds a session record without inserting it. On failure it returns nil and an error
// reply.
func (m *Machine) newSession(c *Command, owner string, ttl int64) (*session, Reply) {
	reserved := m.reservesSession(c)
	switch {
	case m.pastDeadline(c):
		return nil, m.deadlineExceeded()
	case !reserved && m.sessionsIn(c.Namespace) >= MaxSessionsPerNamespace:
		return nil, m.fail(CodeQuota, "quota exceeded: namespace %s has %d sessions",
			c.Namespace, MaxSessionsPerNamespace)
	case !reserved && m.clusterLacksSession(c.Namespace):
		return nil, m.fail(CodeQuota, "quota exceeded: the cluster has %d sessions", m.sessions.Len())
	case m.lastSession == math.MaxUint64:
		return nil, m.fail(CodeInternal, "session IDs exhausted")
	}
	if short := m.sessionShortage(c); short != nil && !reserved {
		return nil, m.overQuota(c.Namespace, short)
	}
	return &session{
		stamp: m.stamp, id: m.lastSession + 1, namespace: strings.Clone(c.Namespace), secret: c.Secret,
		owner: strings.Clone(owner),
		ttl:   ttl, deadline: after(m.now, ttl), renewed: m.now, floor: 1,
	}, Reply{}
}

// begin activates a session built by newSession.
func (m *Machine) begin(s *session) {
	m.lastSession = s.id
	m.totals.sessionsOpened++
	m.addSession(s)
}

// replyToRetriedOpen replies to a retried open. The retry does not renew the session, because its
// sender may have exited long ago.
func (m *Machine) replyToRetriedOpen(id, hash uint64) Reply {
	m.totals.duplicates++
	s, _ := m.sessions.Get(id)
	switch {
	case s.openHash != hash:
		return m.fail(CodeRequestReused, "nonce was already used to open a session with different parameters")
	case s.generation != 0:
		// Another process has since resumed the session. Returning the new generation would let
		// both processes use it.
		return m.fail(CodeSessionExpired, "session %d was resumed by another process", id)
	}
	return m.sessionReply(s)
}

// openDigest identifies an open request. Requests with the same nonce but different secrets are
// distinct.
func openDigest(c *Command) digest {
	return digestOf(appendBytes(append(appendString(nil, c.Namespace), c.Secret[:]...), c.Body.(*Open).Nonce))
}

func digestOf(b []byte) (d digest) {
	sum := sha256.Sum256(b)
	copy(d[:], sum[:])
	return d
}

// addSession inserts a new or restored record into all tables.
func (m *Machine) addSession(s *session) {
	m.sessions.Set(s.id, s)
	s.in = m.space(s.namespace)
	s.in.sessions++
	s.cleanup = isCleanup(s.metadata)
	s.in.chargeSessions(s, 1)
	m.due.Set(due{at: s.deadline, kind: dueSession, a: s.id})
	if s.nonce != (digest{}) {
		m.nonces[s.nonce] = s.id
	}
}

// keepalive renews a session.
func (m *Machine) keepalive(c *Command, _ uint64) Reply {
	s, rejection := m.authorize(c)
	if s == nil {
		return rejection
	}
	s = m.edit(s)
	m.acknowledge(s, c)
	if m.pastDeadline(c) {
		return m.deadlineExceeded()
	}
	m.renew(s)
	if m.audience == nil {
		return m.sessionReply(s)
	}
	needed := m.audience.NeedsList(s.id, s.settledHolds(c.EventsSeen))
	if needed && m.entryWork.mayList(s.id) {
		r := m.sessionReply(s)
		m.entryWork.addList(r.Session)
		return r
	}
	r := m.clockOf(s)
	r.Unlisted = !needed
	r.Repeated = needed
	return Reply{Index: m.index, Session: r}
}

// settledHolds returns the digest of the session's holds. It returns None if the session waits or
// the client has missed an event, because the client then needs the list whatever its holds are.
func (s *session) settledHolds(eventsSeen uint64) fenceset.Digest {
	if s.waits > 0 || eventsSeen != s.eventSeq {
		return fenceset.None
	}
	return s.fences
}

// renew extends a session to a full TTL from now, unless its grace period ends later.
func (m *Machine) renew(s *session) {
	s.renewed = m.now
	if d := after(m.now, s.ttl); d > s.deadline {
		m.setDeadline(s, d)
	}
}

// Resume is the command to increment a session's generation. Nonce makes retries idempotent.
type Resume struct {
	Nonce []byte
}

func (b *Resume) fields(f fields, _ byte) fields {
	f.bytes(&b.Nonce)
	return f
}

// resume transfers a session to another process. It increments the generation and gives each held
// lock a new fencing token, so that both the cluster and fenced resources reject the previous
// process.
func (m *Machine) resume(c *Command, _ uint64) Reply {
	s, rejection := m.authorize(c)
	if s == nil {
		return rejection
	}
	in := c.Body.(*Resume)
	if bad := CheckNonce(in.Nonce); bad != "" {
		return m.fail(CodeBadRequest, "%s", bad)
	}
	var nonce digest
	if len(in.Nonce) > 0 {
		nonce = digestOf(in.Nonce)
		for _, r := range s.resumes {
			if r.nonce != nonce {
				continue
			}
			m.totals.duplicates++
			if r.generation != s.generation {
				return m.fail(CodeSessionExpired, "session %d has since been resumed by another process", s.id)
			}
			return m.sessionReply(s)
		}
	}
	if m.pastDeadline(c) {
		return m.deadlineExceeded()
	}
	m.ownTickets = m.ticketsOf(s.id, m.ownTickets[:0])
	defer m.clearOwnTickets()
	if m.locks.Fence()+uint64(s.holds) > locks.FenceLimit {
		return m.fail(CodeInternal, "fencing tokens exhausted")
	}
	s = m.edit(s)
	m.acknowledge(s, c)
	m.emit(s, Event{Kind: EventSessionExpired, Generation: s.generation, Reason: "resumed by another process"})
	s.generation++
	if nonce != (digest{}) {
		// Always allocate a new slice, because older records share the previous one.
		kept := s.resumes[max(0, len(s.resumes)-maxResumes+1):]
		s.resumes = append(append(make([]resumed, 0, len(kept)+1), kept...), resumed{nonce, s.generation})
	}
	for _, t := range m.ownTickets {
		if t.holds() {
			m.refence(s, t)
		}
	}
	m.releaseNumbers(s)
	m.renew(s)
	return m.sessionReply(s)
}

// refence gives each of the ticket's holds a new fencing token.
func (m *Machine) refence(s *session, t *ticket) {
	next := *t
	if t.lockSet != nil {
		next.lockSet = &lockSet{keys: t.lockSet.keys, fences: make([]uint64, len(t.lockSet.keys))}
	}
	for i := range t.places() {
		key, fence := t.place(i)
		m.storeTimeline(key)
		h, _ := m.locks.Refence(key, fence)
		s.fences.Remove(fence)
		s.fences.Add(h.Fence)
		m.members.Delete(memberHold{key, fence})
		m.addMember(key, &h)
		if h.Until != 0 {
			m.due.Delete(due{at: h.Until, kind: dueHold, a: fence})
			m.scheduleHoldEnd(key, &h)
		}
		m.recordTransition(key, holdTransition(TransitionRefenced, s.owner, &h, "session resumed"), nil)
		if t.lockSet != nil {
			next.lockSet.fences[i] = h.Fence
		}
		if i == 0 {
			next.fence = h.Fence
		}
	}
	m.tickets.Set(&next)
}

// clockOf returns a session's lease state, without its holds and tickets.
func (m *Machine) clockOf(s *session) *SessionReply {
	return &SessionReply{
		ID:         s.id,
		TTL:        s.ttl,
		Now:        m.now,
		Deadline:   s.deadline,
		Generation: s.generation,
		Domain:     m.domain,
		HighestSeq: s.highest,
		EventSeq:   s.eventSeq,
	}
}

// sessionReply returns a session's current lease state, holds and tickets.
func (m *Machine) sessionReply(s *session) Reply {
	r := m.clockOf(s)
	m.ownTickets = m.ticketsOf(s.id, m.ownTickets[:0])
	for _, t := range m.ownTickets {
		if t.holds() {
			for i := range t.places() {
				key, fence := t.place(i)
				count := uint64(t.count)
				if h, ok := m.locks.Hold(key, fence); ok && t.mode != Semaphore {
					count = h.Entries
				}
				r.Holds = append(r.Holds, Hold{
					Name:   keyName(key),
					Fence:  fence,
					Mode:   t.mode,
					Count:  count,
					Ticket: t.seq,
					Until:  t.until,
				})
			}
			continue
		}
		w := Wait{Name: t.name(), Seq: t.seq, State: t.state, Names: t.names()}
		if t.state == TicketQueued && !t.isBarrierOrLatch() {
			w.Position = m.locks.Position(t.key, t.arrival)
		}
		r.Waits = append(r.Waits, w)
	}
	m.clearOwnTickets()
	return Reply{Index: m.index, Session: r}
}

// close ends a session on request.
func (m *Machine) close(s *session, c *Command) Reply {
	s = m.edit(s)
	// Emit an event for other processes that share the session, including its owner if an operator
	// closed the session.
	if m.version >= 2 {
		m.emit(s, Event{Kind: EventSessionExpired, Generation: s.generation, Reason: "closed"})
	}
	m.ownTickets = m.ticketsOf(s.id, m.ownTickets[:0])
	m.leaveQueues(s, m.ownTickets, "session closed")
	released := m.releaseAll(s, m.ownTickets, 0)
	m.totals.releases += released
	m.clearOwnTickets()
	m.grantUnblocked()
	m.removeSession(s)
	if b := As[*Close](c.Body); b != nil {
		m.forgetTake(s, b.ForgetNonce)
	}
	r := m.ok()
	r.Closed = released
	return r
}

// removeSession removes a session from all tables. Its tickets must no longer hold or wait for
// anything. The nonce is dropped too, so retrying the open creates a new session.
func (m *Machine) removeSession(s *session) {
	if s.take != (digest{}) {
		m.retainTakeRecord(s)
	}
	m.ownTickets = m.ticketsOf(s.id, m.ownTickets[:0])
	for _, t := range m.ownTickets {
		m.deleteTicket(s, t.seq)
	}
	m.clearOwnTickets()
	m.releaseNumbers(s)
	m.due.Delete(due{at: s.deadline, kind: dueSession, a: s.id})
	m.sessions.Delete(s.id)
	m.recordCrash(s.id)
	if s.nonce != (digest{}) {
		delete(m.nonces, s.nonce)
	}
	s.in.sessions--
	s.in.chargeSessions(s, -1)
	s.in.chargeReplies(-s.replies.charge() - s.guestReplies.charge())
	m.dropIfEmpty(s.in)
}

// ProvesSession reports whether the namespace has a live session with the given ID and secret.
// future is true if the ID has not been issued yet, in which case the session may exist in a later
// state.
func (v *View) ProvesSession(ns string, id uint64, secret SecretHash) (live, future bool) {
	s, ok := v.s.sessions.Get(id)
	if !ok {
		return false, id > v.s.lastSession
	}
	return subtle.ConstantTimeCompare(s.secret[:], secret[:]) == 1 && s.namespace == ns, false
}
