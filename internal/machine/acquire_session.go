package machine

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/tidwall/btree"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// Take is the body of lock.take, which opens a session and acquires a lock as that session's
// request with seq 1. Command.Secret holds the hash of the session secret.
type Take struct {
	TTL   int64
	Owner string
	// Optional, up to 64 bytes. A retry with the same nonce returns the original result.
	Nonce []byte
	// How long the result is retained, even after the lock is released or lost. Requires a nonce.
	Remember int64
	// Stored with the result; like the secret, it is not compared and may differ in a retry.
	Sealed []byte
	// Fields that refer to the session's other locks are ignored, because the session is new.
	Acquire

	// Version 7 added the following fields. They require a nonce and are not compared on retries.
	// If any is set, Remember is measured from the grant.
	//
	// If AfterIndex is nonzero, a session is opened only if no request with this nonce was applied
	// after that index (see recent).
	AfterIndex uint64
	// If nonzero, a request with the same fingerprint is treated as a retry even if other fields
	// differ.
	Fingerprint uint64
	// If nonzero, the session's TTL is reduced to this value once the ticket has ended and the
	// session is empty.
	Linger int64
	// If set, the command does not acquire the lock and blocks the nonce for the Remember period.
	Abandon bool
}

// extended reports whether the command requires version 7.
func (t *Take) extended() bool {
	return t.AfterIndex != 0 || t.Fingerprint != 0 || t.Linger != 0 || t.Abandon
}

// TakeSeq is the sequence number, and thus the ticket number, of the acquire implied by lock.take.
const TakeSeq = 1

func (t *Take) fields(f fields, _ byte) fields {
	f.int(&t.TTL)
	f.string(&t.Owner)
	f.bytes(&t.Nonce)
	f.int(&t.Remember)
	enum(&f, &t.Mode)
	f.int(&t.Wait)
	f.stringMap(&t.Metadata)
	f.uint(&t.Count)
	f.uint(&t.Limit)
	f.int(&t.Delay)
	f.int(&t.MaxHold)
	f.bytes(&t.Value)
	return f
}

func (t *Take) trailer(f fields, flags byte) fields {
	f.bytes(&t.Sealed)
	if flags&flagExtended == 0 {
		return f
	}
	if f.reads {
		t.Abandon = flags&flagAbandon != 0
	}
	f.uint(&t.AfterIndex)
	f.uint(&t.Fingerprint)
	f.int(&t.Linger)
	if !t.extended() {
		f.r.fail("extension flag is set but the extension is empty")
	}
	return f
}

// Check validates all fields except the name and secret. It returns an error code and text; the
// text is empty if the command is valid. longest is the maximum wait and hold time.
func (t *Take) Check(longest int64) (Code, string) {
	o := Open{TTL: t.TTL, Owner: t.Owner, Nonce: t.Nonce}
	bad := o.Check()
	switch {
	case bad != "":
	case t.Remember < 0 || t.Remember > MaxRemember:
		bad = fmt.Sprintf("invalid remember %v: must be between 0s and %v",
			time.Duration(t.Remember), time.Duration(MaxRemember))
	case t.Remember > 0 && len(t.Nonce) == 0:
		bad = "remember requires a nonce to identify retries"
	case t.extended() && len(t.Nonce) == 0:
		bad = "after_index, fingerprint and linger require a nonce"
	case t.Abandon && t.Remember == 0:
		bad = "abandon requires remember"
	case t.Linger != 0 && (t.Linger < MinTTL || t.Linger > MaxTTL):
		bad = fmt.Sprintf("invalid linger %v: must be between %v and %v",
			time.Duration(t.Linger), time.Duration(MinTTL), time.Duration(MaxTTL))
	case len(t.Sealed) > MaxSealedBytes:
		bad = tooLarge("sealed", len(t.Sealed), MaxSealedBytes)
	default:
		return t.Acquire.Check(longest)
	}
	return CodeBadRequest, bad
}

// Size estimates the encoded size of the command, excluding its names.
func (t *Take) Size() int { return len(t.Owner) + len(t.Nonce) + len(t.Sealed) + t.Acquire.Size() }

// takeRecord stores the result of a lock.take command with a nonce, in order to deduplicate
// retries. The record is kept while its session is live and, if the lock was ever granted, until
// Remember has elapsed. Records are immutable.
type takeRecord struct {
	id        digest // digest of the namespace and nonce
	hash      uint64 // command hash
	namespace string
	session   uint64 // 0 if the nonce was abandoned before it opened a session
	// fence is the final fencing token after the lock is released or lost. Until then, fence is 0
	// and the ticket tracks the state.
	fence  uint64
	until  int64 // when the record expires if it outlives its session; 0 if it is not retained
	sealed []byte
	terms  takeTerms
}

// takeTerms holds the lock.take fields added in version 7. It is zero for earlier versions.
type takeTerms struct {
	fingerprint      uint64
	remember, linger int64
}

// takeID returns the ID of a nonce's acquire record.
func takeID(namespace string, nonce []byte) digest {
	return digestOf(appendBytes(appendString(make([]byte, 0, 160), namespace), nonce))
}

func takeOrder(a, b *takeRecord) bool { return bytes.Compare(a.id[:], b.id[:]) < 0 }

// takeTable holds the records of lock.take commands that had a nonce.
type takeTable struct {
	*btree.BTreeG[*takeRecord]
	remembered int // number of records with a retention time
	withTerms  int
	pivot      takeRecord // lookup key of find
}

func newTakeTable() takeTable {
	return takeTable{BTreeG: btree.NewBTreeGOptions(takeOrder, btree.Options{NoLocks: true})}
}

func (a *takeTable) copied() takeTable {
	return takeTable{BTreeG: a.Copy(), remembered: a.remembered, withTerms: a.withTerms}
}

// find looks up a record without allocating. It modifies the table, so views must not call it.
func (a *takeTable) find(id digest) (*takeRecord, bool) {
	a.pivot.id = id
	return a.Get(&a.pivot)
}

// due returns the expiry deadline of a record that outlives its session.
func (t *takeRecord) due() due {
	a, b := t.id.halves()
	return due{at: t.until, kind: dueTake, a: a, b: b}
}

// dueTakeRecord returns the record that expires at d.
func (m *Machine) dueTakeRecord(d *due) *takeRecord {
	var id digest
	binary.BigEndian.PutUint64(id[:], d.a)
	binary.BigEndian.PutUint64(id[8:], d.b)
	t, _ := m.takes.find(id)
	return t
}

// take opens a session and acquires the lock or queues for it. A retry returns the original result.
// A rejected command does not create a session.
func (m *Machine) take(c *Command, hash uint64) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	t := c.Body.(*Take)
	if code, bad := t.Check(math.MaxInt64); bad != "" {
		return m.fail(code, "%s", bad)
	}
	if c.Secret == (SecretHash{}) {
		return m.fail(CodeBadRequest, "session secret is required")
	}
	var id digest
	if len(t.Nonce) > 0 {
		id = takeID(c.Namespace, t.Nonce)
		superseded := t.AfterIndex != 0 && m.recordTake(c, id)
		if t.Abandon {
			return m.abandon(c, id, hash)
		}
		if before, ok := m.takes.find(id); ok {
			return m.replyToRetriedTake(before, hash, t.Fingerprint)
		}
		if m.spentIDs.contains(id) {
			m.totals.duplicates++
			return m.blockedTake()
		}
		if superseded || m.predatesSecret(t) {
			return Reply{
				Index:   m.index,
				Lock:    &LockReply{State: StateCancelled},
				Session: &SessionReply{Now: m.now},
				Take:    &TakeReply{},
			}
		}
	}
	s, rejection := m.newSession(c, t.Owner, t.TTL)
	if s == nil {
		return m.recordRejection(c, t.Owner, &t.Acquire, rejection)
	}
	s.in = m.space(s.namespace)
	s.take = id
	s.highest = TakeSeq
	r, ok := m.rememberQuota(s, t)
	if ok {
		m.singleKey[0] = keyOf(c.Namespace, c.Name)
		r, ok = m.acquireKeys(s, &ticket{session: s.id, seq: TakeSeq, hash: t.Acquire.hash(c), key: m.singleKey[0],
			mode: t.Mode}, &t.Acquire, m.singleKey[:])
	}
	if !ok {
		m.dropIfEmpty(s.in)
		return m.recordRejection(c, t.Owner, &t.Acquire, r)
	}
	m.begin(s)
	if id != (digest{}) {
		until := int64(0)
		if t.Remember > 0 {
			until = after(m.now, t.Remember)
		}
		record := &takeRecord{id: id, hash: hash, namespace: s.namespace, session: s.id, until: until, sealed: t.Sealed}
		if t.extended() {
			record.terms = takeTerms{fingerprint: t.Fingerprint, remember: t.Remember, linger: t.Linger}
		}
		m.addTakeRecord(record)
	}
	r.Session = m.clockOf(s)
	r.Take = &TakeReply{}
	return r
}

// abandon returns the same reply as a retry would get, and restarts the nonce's retention period.
// For an unknown nonce it creates a record without a session, so that a request still in flight to
// a gateway cannot acquire the lock.
func (m *Machine) abandon(c *Command, id digest, hash uint64) Reply {
	body := c.Body.(*Take)
	until := after(m.now, body.Remember)
	t, ok := m.takes.find(id)
	if !ok {
		in := m.space(c.Namespace)
		if m.finished050() && m.spentIDs.contains(id) && m.lacksBlockedKey(in) {
			return m.blockedTake() // the spent nonce already blocks the key
		}
		if r, withinQuota := m.rememberQuota(&session{namespace: c.Namespace, in: in}, body); !withinQuota {
			m.dropIfEmpty(in)
			return r
		}
		t = &takeRecord{
			id:        id,
			hash:      hash,
			namespace: in.name,
			until:     until,
			terms:     takeTerms{fingerprint: body.Fingerprint, remember: body.Remember},
		}
		m.addTakeRecord(t)
		m.due.Set(t.due())
	}
	r := m.replyToRetriedTake(t, hash, body.Fingerprint)
	if r.Code == OK && m.cancelInPlace(c, t, until) {
		return m.blockedTake()
	}
	if r.Code == OK && t.until != 0 && t.until < until {
		next := *t
		next.until = until
		m.takes.Set(&next)
		if _, wasRetained := m.due.Delete(t.due()); wasRetained {
			m.due.Set(next.due())
		}
	}
	return r
}

// hash returns the command hash of the acquire implied by lock.take. Sending that acquire with the
// ticket's seq then returns the ticket's state, as for any other ticket.
func (a *Acquire) hash(c *Command) uint64 {
	f, flags := fields{b: make([]byte, 0, 96)}, byte(0)
	if a.extended() {
		flags = flagExtended
	}
	f.string(&c.Namespace)
	f.string(&c.Name)
	return commandHash(KindLockAcquire, a.fields(f, flags).b)
}

// rememberQuota rejects a command that sets Remember if too many acquire records are already
// retained.
func (m *Machine) rememberQuota(s *session, t *Take) (Reply, bool) {
	switch {
	case t.Remember == 0:
	case t.Abandon && m.reservesBlockedKey(s.in):
	case s.in.remembered >= MaxRememberedPerNamespace:
		return m.fail(CodeQuota, "quota exceeded: namespace %s has %d retained lock.take results",
			s.namespace, s.in.remembered), false
	case m.clusterLacksResult(s.namespace):
		return m.fail(CodeQuota, "quota exceeded: the cluster has %d retained lock.take results", m.remembered()), false
	default:
		short := s.in.lacksObjects(ResourceTakes, s.in.remembered, 1, takeCharge(t.Sealed))
		if short = m.acquireShortage(s.in, &t.Acquire, short); short != nil {
			return m.overQuota(s.namespace, short), false
		}
	}
	return Reply{}, true
}

// remembered returns the number that MaxRemembered limits.
func (s *state) remembered() int { return s.takes.remembered + s.spent.Len() }

// replyToRetriedTake replies to a lock.take retry. The retry does not renew the session, because
// its sender may have exited long ago.
func (m *Machine) replyToRetriedTake(t *takeRecord, hash, fingerprint uint64) Reply {
	m.totals.duplicates++
	if t.hash != hash && (fingerprint == 0 || fingerprint != t.terms.fingerprint) {
		return m.fail(CodeRequestReused, "nonce was already used to acquire a lock with different parameters")
	}
	if t.session == 0 {
		return m.blockedTake()
	}
	r := Reply{Index: m.index, Lock: &LockReply{State: StateGranted, Fence: t.fence}}
	if t.fence == 0 {
		now, _ := m.ticket(t.session, TakeSeq)
		r = m.ticketReply(now)
	}
	r.Session = &SessionReply{ID: t.session, Now: m.now}
	r.Take = &TakeReply{Sealed: t.sealed, Repeated: true, Ended: t.fence != 0}
	if s, ok := m.sessions.Get(t.session); ok {
		r.Session = m.clockOf(s)
	}
	return r
}

// blockedTake replies to a lock.take whose nonce was abandoned or spent.
func (m *Machine) blockedTake() Reply {
	return Reply{
		Index:   m.index,
		Lock:    &LockReply{State: StateCancelled},
		Session: &SessionReply{Now: m.now},
		Take:    &TakeReply{Repeated: true, Ended: true},
	}
}

// addTakeRecord inserts a new or restored record into the table.
func (m *Machine) addTakeRecord(t *takeRecord) {
	m.takes.Set(t)
	m.chargeTake(t.namespace, takeCharge(t.sealed))
	if t.cancelsEarly() {
		m.space(t.namespace).earlyCancels++
	}
	if t.terms != (takeTerms{}) {
		m.takes.withTerms++
	}
	if t.until != 0 {
		m.takes.remembered++
		m.space(t.namespace).remembered++
	}
}

func (m *Machine) deleteTakeRecord(t *takeRecord) {
	m.takes.Delete(t)
	if t.cancelsEarly() {
		m.space(t.namespace).earlyCancels--
	}
	m.chargeTake(t.namespace, -takeCharge(t.sealed))
	if t.terms != (takeTerms{}) {
		m.takes.withTerms--
	}
	if t.until != 0 {
		m.takes.remembered--
		in := m.space(t.namespace)
		in.remembered--
		m.dropIfEmpty(in)
	}
}

// takeGranted starts the retention period when a queued lock.take request is granted.
func (m *Machine) takeGranted(s *session) {
	if t, _ := m.takes.find(s.take); t.terms.remember > 0 {
		next := *t
		next.until = after(m.now, t.terms.remember)
		m.takes.Set(&next)
	}
}

// linger shortens a session's TTL after its lock.take ticket ends, unless the session has other
// locks, pending requests or reserved numbers.
func (m *Machine) linger(s *session) {
	t, _ := m.takes.find(s.take)
	if t.terms.linger == 0 || s.holds+s.waits+s.numbers > 0 {
		return
	}
	s.ttl = min(s.ttl, t.terms.linger)
	if end := after(m.now, s.ttl); end < s.deadline {
		s.renewed = m.now
		m.setDeadline(s, end)
	}
}

// takeEnded records that a lock.take ticket has ended; was is the ticket's previous state. If the
// lock was never granted, the record is deleted and the next request with this nonce is treated as
// new.
func (m *Machine) takeEnded(s *session, ended *ticket) {
	t, _ := m.takes.find(s.take)
	if ended.state != TicketGranted {
		s.take = digest{}
		m.deleteTakeRecord(t)
		return
	}
	next := *t
	next.fence = ended.fence
	m.takes.Set(&next)
}

// retainTakeRecord keeps the acquire record of an ending session until Remember has elapsed. The
// session's tickets must still exist.
func (m *Machine) retainTakeRecord(s *session) {
	if t, _ := m.takes.find(s.take); t.fence == 0 {
		ended, _ := m.ticket(s.id, TakeSeq)
		m.takeEnded(s, ended)
	}
	t, ok := m.takes.find(s.take)
	switch {
	case !ok:
	case t.until > m.now:
		m.due.Set(t.due())
	default:
		m.deleteTakeRecord(t)
	}
}

func (t *takeRecord) fields(f *fields) {
	f.digest(&t.id)
	f.uint(&t.hash)
	f.string(&t.namespace)
	f.uint(&t.session)
	f.uint(&t.fence)
	f.int(&t.until)
	f.bytes(&t.sealed)
}

func (s *state) takeRecords(r *recorder) {
	s.takes.Scan(func(t *takeRecord) bool {
		rec := r.begin(recTake)
		t.fields(&rec)
		return r.end(rec)
	})
}

func (t *takeTerms) fields(f *fields) {
	f.uint(&t.fingerprint)
	f.int(&t.remember)
	f.int(&t.linger)
}

// termsRecords writes the lock.take fields added in version 7. They are written after the marks to
// preserve the encoding and order of earlier record kinds.
func (s *state) termsRecords(r *recorder) {
	s.takes.Scan(func(t *takeRecord) bool {
		if t.terms == (takeTerms{}) {
			return true
		}
		rec := r.begin(recTakeTerms)
		rec.digest(&t.id)
		t.terms.fields(&rec)
		return r.end(rec)
	})
}

func (l *loader) putTerms(f *fields) {
	var id digest
	var terms takeTerms
	f.digest(&id)
	terms.fields(f)
	t, ok := l.m.takes.find(id)
	if !ok || terms == (takeTerms{}) || l.termsOf != nil && !takeOrder(l.termsOf, t) {
		f.r.fail("take terms are out of order")
		return
	}
	t.terms = terms
	l.termsOf = t
	l.m.takes.withTerms++
}

// putTakeRecord restores an acquire record and links it to its session, or schedules its expiry if
// the session has ended.
func (l *loader) putTakeRecord(f *fields) error {
	m := l.m
	r := &f.r
	t := &takeRecord{}
	t.fields(f)
	last, any := m.takes.Max()
	switch {
	case r.err != nil:
		return r.err
	case any && !takeOrder(last, t):
		r.fail("acquire records are out of order")
		return r.err
	}
	if s, ok := m.sessions.Get(t.session); ok {
		s.take = t.id
	} else {
		m.due.Set(t.due())
	}
	m.addTakeRecord(t)
	return nil
}

// takes checks that each acquire record either matches a ticket in a live session, or has ended and
// is retained.
func (c *checker) takes() {
	m := c.m
	sessions := 0
	remembered := 0
	m.sessions.Scan(func(id uint64, s *session) bool {
		if s.take != (digest{}) {
			sessions++
			if t, ok := m.takes.find(s.take); !ok || t.session != id || t.namespace != s.namespace {
				c.fail("session %d was opened by a take but has acquire record %+v", id, t)
			}
		}
		return c.err == nil
	})
	m.takes.Scan(func(t *takeRecord) bool {
		s, alive := m.sessions.Get(t.session)
		takeTicket, _ := m.ticket(t.session, TakeSeq)
		switch {
		case t.id == (digest{}) || subjects.CheckNamespace(t.namespace) != nil || len(t.sealed) > MaxSealedBytes ||
			t.until < 0:
			c.fail("invalid acquire record %+v", t)
		case t.terms.remember < 0 || t.terms.remember > 0 && t.until == 0 ||
			t.terms.linger != 0 && t.terms.linger < MinTTL:
			c.fail("invalid terms in acquire record %+v", t)
		case t.session == 0 && t.fence == 0 && t.terms.remember > 0:
			c.indexed(t.due())
		case t.session == 0 || t.session > m.lastSession || t.fence > m.locks.Fence():
			c.fail("acquire record refers to session %d and fence %d, at least one of which was never issued",
				t.session, t.fence)
		case alive && s.take != t.id:
			c.fail("session %d does not match acquire record %+v", t.session, t)
		case alive:
			sessions--
			if waits := takeTicket != nil && takeTicket.kind == forLock && !takeTicket.ended(); waits != (t.fence == 0) {
				c.fail("take %+v of session %d does not match ticket %+v", t, t.session, takeTicket)
			}
		case t.fence == 0:
			c.fail("take that was never granted outlived session %d", t.session)
		default:
			c.indexed(t.due())
		}
		if t.until != 0 {
			remembered++
			c.space(t.namespace).remembered++
		}
		return c.err == nil
	})
	if c.err == nil && (sessions != 0 || remembered != m.takes.remembered || m.remembered() > reserveCeiling(MaxRemembered)) {
		c.fail("found %d retained acquire records but the counter is %d; %d sessions lack their acquire record",
			remembered, m.takes.remembered, sessions)
	}
}
