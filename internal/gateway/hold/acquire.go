package hold

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// TakeSeq is the sequence number, and thus the ticket number, of the lock.take request that
	// opens a holder's session.
	TakeSeq = 1
	// SecretBytes is the length of a session's secret.
	SecretBytes = 16
	// supersededAttempts limits the attempts for a superseded lock.take request. Each retry uses a
	// newer index. One retry is normal after an idle period.
	supersededAttempts = 16
)

// All lock.take requests share these durations, which must not be modified.
var (
	linger   = durationpb.New(Linger)
	remember = durationpb.New(Remember)
)

// acquire sends a new lock.take request.
func (r *Request) acquire() {
	r.secret = r.env.Secret()
	r.nonce = nil
	if r.Key == nil {
		r.nonce = r.env.Secret()
	}
	r.session = Token{}
	r.fence = 0
	r.safe = 0
	if r.lastWait > 0 && r.attempts > 0 {
		r.lastWait = max(time.Millisecond, r.waitEnd()-r.env.Now())
	}
	r.sendTake(r.env.Index(), 1)
}

func (r *Request) sendTake(afterIndex uint64, attempt int) {
	r.afterIndex = afterIndex
	request := func(r *Request) proto.Message { return r.takeRequest(r.afterIndex) }
	r.call(&exchange{verb: verb.LockTake, name: r.Name, effect: acquires, request: request, then: func(res response) {
		reply, _ := res.reply.(*coorddv1.LockTakeReply)
		switch {
		case res.err != nil:
			r.fail(res.err)
		case reply.GetState() != coorddv1.LockAcquireReply_CANCELLED:
			r.handleTakeReply(reply, res.sent)
		case reply.GetEnded():
			r.releasedByOther()
		case r.Key != nil && r.env.Disconnected():
			// Do not resend: the caller has disconnected, and its retry may already have been
			// rejected.
			r.fail(errorf(coorddv1.CodeBusy, "request was superseded by another request"))
		case attempt < supersededAttempts:
			r.sendTake(reply.GetIndex(), attempt+1)
		default:
			r.fail(errorf(coorddv1.CodeBusy, "request was repeatedly superseded by other requests"))
		}
	}})
}

// takeRequest builds a lock.take request in the newest version that all members support.
func (r *Request) takeRequest(afterIndex uint64) *coorddv1.LockTakeRequest {
	m := copyTake(r.Take)
	m.Secret = r.secret
	m.Nonce = r.nonce
	m.Cluster = r.env.Cluster()
	upgraded := m.Cluster != ""
	if m.Owner == "" {
		m.Owner = r.Owner
	}
	if r.Job != nil {
		if m.Metadata == nil {
			m.Metadata = map[string]string{}
		}
		m.Metadata[coorddv1.OnceMetadata] = r.jobKey
		if upgraded { // version 5 requires the same metadata from every gateway
			addSchedule(m.Metadata, r.Job)
		}
	}
	if upgraded {
		m.AfterIndex = max(afterIndex, 1)
		m.Linger = linger
	}
	// Version 5 requires the same wait duration on every retry.
	if (upgraded || r.Key == nil) && (m.Wait == nil || m.Wait.AsDuration() != r.lastWait) {
		m.Wait = durationpb.New(r.lastWait)
	}
	if r.Key == nil {
		return m
	}
	sealed := r.secret
	if upgraded {
		m.Fingerprint = r.fingerprint()
		// Store the job key, so that a retry during the next period or scheduled run still refers
		// to the original job.
		if r.Job.GetPer() != nil || r.Job.GetCron() != "" {
			sealed = slices.Concat(sealed, []byte(r.jobKey))
		}
	}
	m.Nonce = r.Key.Nonce()
	m.Remember = remember
	m.Sealed = r.Key.Seal(sealed)
	return m
}

// copyTake copies a request with fewer allocations than proto.Clone. The copy shares durations and
// byte slices with m, so the caller may replace those fields but must not modify their content.
func copyTake(m *coorddv1.LockTakeRequest) *coorddv1.LockTakeRequest {
	return &coorddv1.LockTakeRequest{Ttl: m.Ttl, Owner: m.Owner, Secret: m.Secret, Nonce: m.Nonce, Remember: m.Remember,
		Sealed: m.Sealed, Cluster: m.Cluster, NotAfter: m.NotAfter, Mode: m.Mode, Count: m.Count, Limit: m.Limit,
		Wait: m.Wait, Delay: m.Delay, MaxHold: m.MaxHold, Metadata: maps.Clone(m.Metadata), Value: m.Value,
		AfterIndex: m.AfterIndex, Fingerprint: m.Fingerprint, Linger: m.Linger, Abandon: m.Abandon}
}

// fingerprint hashes the caller's parameters, excluding the defaults that a node fills in. The
// cluster stores the hash, so the hashed text must not change.
func (r *Request) fingerprint() uint64 {
	if r.hash != 0 {
		return r.hash
	}
	m, ns := r.Take, (*durationpb.Duration).AsDuration
	text := fmt.Appendf(nil, "%q %q %d %d %d %d %d %d %d %q %x %t %q %d",
		r.Name, m.GetOwner(), m.GetMode(), m.GetCount(), m.GetLimit(),
		ns(m.GetTtl()), ns(m.GetWait()), ns(m.GetDelay()), ns(m.GetMaxHold()), m.GetMetadata(), m.GetValue(),
		r.Job != nil, r.Job.GetKey(), ns(r.Job.GetPer()))
	if r.Job.GetCron() != "" { // omits the caller's time, which a retry may update
		text = fmt.Appendf(text, " %q %q", r.Job.GetCron(), r.Job.GetTimezone())
	}
	sum := sha256.Sum256(text)
	r.hash = binary.BigEndian.Uint64(sum[:]) | 1
	return r.hash
}

// adopt switches the request to the session specified in a lock.take reply.
func (r *Request) adopt(reply *coorddv1.LockTakeReply) *coorddv1.Error {
	secret := r.secret
	if r.Key != nil && reply.GetRepeated() {
		plain, ok := r.Key.Open(reply.GetSealed())
		if !ok || len(plain) < SecretBytes {
			return errorf(coorddv1.CodeRequestReused, "this Idempotency-Key was already used by another caller")
		}
		secret = plain[:SecretBytes]
		if len(plain) > SecretBytes {
			r.jobKey = string(plain[SecretBytes:])
		}
	}
	r.session = Token{Session: reply.GetSession(), Secret: secret}
	r.sessionReused = !slices.Equal(secret, r.secret)
	return nil
}

// handleTakeReply handles a lock.take reply whose state is granted or queued.
func (r *Request) handleTakeReply(reply *coorddv1.LockTakeReply, sent time.Duration) {
	if err := r.adopt(reply); err != nil {
		r.fail(err)
		return
	}
	r.ttl = reply.GetTtl().AsDuration()
	if !reply.GetEnded() {
		r.extendSafe(sent, reply.GetNow(), reply.GetDeadline(), reply.GetUntil())
	}
	if reply.GetState() == coorddv1.LockAcquireReply_GRANTED {
		r.granted(reply.GetFence())
		return
	}
	if r.Poll > 0 && r.env.Now() >= r.pollEnd() && !reply.GetRepeated() { // a new place needs no renewal
		r.respond(Result{Queued: true})
		return
	}
	r.wait()
}

func (r *Request) granted(fence uint64) {
	r.stop()
	r.fence = fence
	if r.Job != nil {
		r.confirmJob()
		return
	}
	r.respond(r.grant())
}

// mayHold reports whether the request holds the lock, is waiting for it, or could still acquire it
// through an in-flight lock.take.
func (r *Request) mayHold() bool {
	return r.Op == Acquire && (r.session.Session != 0 || r.takeInFlight())
}

func (r *Request) takeInFlight() bool {
	return slices.ContainsFunc(r.inFlight, func(a attempt) bool { return a.of.effect == acquires })
}

// failAcquire fails an acquire request. The caller receives a definite rejection only if the
// request cannot hold or later acquire the lock.
func (r *Request) failAcquire(err *coorddv1.Error) {
	switch {
	case !r.mayHold():
		r.reject(err)
	case r.Key != nil: // a retry recovers the grant or the queue position
		r.respond(unknown(err))
	default:
		r.withdraw(err)
	}
}

// reject responds with err to an acquire request that does not hold the lock.
func (r *Request) reject(err *coorddv1.Error) {
	code := err.GetCode()
	if r.Job != nil && !r.responded && (code == coorddv1.CodeLocked || code == coorddv1.CodeWaitTimeout) {
		r.rejectJob(err)
		return
	}
	r.respond(Result{Err: err})
}
