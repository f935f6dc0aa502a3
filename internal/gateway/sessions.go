package gateway

import (
	"context"
	"crypto/sha256"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/gateway/hold"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

const (
	// onceTTL is how long a session retains the response to a command with an Idempotency-Key. The
	// TTL and onceOwner are compared on a retry, so they must be the same in every release.
	onceTTL   = 2 * time.Minute
	onceOwner = "a request by HTTP"
	// onceSlack is the portion of onceTTL that may elapse before a retry must renew the session.
	onceSlack = time.Second

	// discardTimeout limits the time spent closing an unused session. If closing fails, the session
	// expires.
	discardTimeout = 30 * time.Second
	discardBackoff = 100 * time.Millisecond
)

// openSession opens a session for the caller. The request always carries a nonce, so that a resend
// does not open a second session. With an Idempotency-Key the caller's retry has the same nonce.
func openSession(c *call) error {
	key, err := c.key()
	if err != nil {
		return err
	}
	return c.forward(func(ctx context.Context, op *client.Operator, v *verb.Spec, _ string, in, out proto.Message) error {
		m, s := in.(*coorddv1.SessionOpenRequest), out.(*coorddv1.SessionOpenReply)
		send := func() error { return op.Repeat(ctx, v.Name, "", m, s) }
		switch {
		case key == nil && len(m.Nonce) > 0:
			return send()
		case key == nil:
			m.Nonce = newSecret()
		case len(m.Nonce) == 0:
			m.Nonce = key.plain.nonce[:]
		}
		if len(m.Secret) == 0 {
			// The cluster returns the secret only if it generated the secret itself.
			defer func() { s.Secret = m.Secret }()
			if key != nil {
				return c.openWithKey(key, m, s, callerSecret, send)
			}
			m.Secret = newSecret()
		}
		if key == nil {
			return c.openUnkeyed(m, s)
		}
		return send()
	})
}

// callerSecret returns the secret of a session that the caller uses itself. It is a hash, because
// keyValues.secret must never be exposed to a caller.
func callerSecret(v *keyValues) []byte {
	sum := sha256.Sum256(append([]byte("session "), v.secret[:]...))
	return sum[:hold.SecretBytes]
}

func gatewaySecret(v *keyValues) []byte { return v.secret[:] }

// resumeSession takes over a session. The request always carries a nonce: otherwise a resend would
// resume the session again, and invalidate the generation and fencing tokens in the first response.
func resumeSession(c *call) error {
	key, err := c.key()
	if err != nil {
		return err
	}
	return c.forward(func(ctx context.Context, op *client.Operator, v *verb.Spec, _ string, in, out proto.Message) error {
		m := in.(*coorddv1.SessionResumeRequest)
		switch {
		case len(m.Nonce) > 0:
		case key != nil:
			m.Nonce = key.plain.nonce[:] // useless without the session's secret
		default:
			m.Nonce = newSecret()
		}
		return op.Repeat(ctx, v.Name, "", m, out)
	})
}

// executeOnce executes a command in a dedicated session. With an Idempotency-Key, a retry on any
// node finds the same session and the stored response. Without a key, executeOnce closes the
// session afterwards.
func (c *call) executeOnce(key *idempotencyKey, v *verb.Spec, name string, in, out proto.Message) error {
	if c.priority != admit.Normal {
		c.ctx = callopt.With(c.ctx, func(o *callopt.Options) { o.Upkeep = true })
	}
	open, s := &coorddv1.SessionOpenRequest{Owner: onceOwner}, new(coorddv1.SessionOpenReply)
	cleansUp := v.CleansUp(in)
	var err error
	if key != nil {
		open.Ttl = durationpb.New(onceTTL)
		open.Nonce = key.plain.nonce[:]
		err = c.openWithKey(key, open, s, gatewaySecret, func() error {
			if cleansUp {
				return c.openKeyedForCleanup(open, s)
			}
			return c.openKeyed(open, s)
		})
	} else {
		open.Nonce = newSecret()
		open.Secret = newSecret()
		err = c.openUnkeyed(open, s)
		if cleansUp && codeOf(err) == coorddv1.CodeQuota {
			open.Nonce = newSecret() // a delayed duplicate may still open the ordinary session
			open.Ttl = durationpb.New(verb.CleanupTTL)
			open.Metadata = verb.CleanupMetadata()
			err = c.openUnkeyed(open, s)
		}
		if err == nil {
			defer c.discard(open, s.GetSession())
		}
	}
	// Only the outcome of opening the session is unknown; the command was never sent.
	if errors.Is(err, client.ErrOutcomeUnknown) {
		return reject(coorddv1.CodeNotLeader,
			"the command was not executed, because no leader confirmed its session: retry")
	} else if err != nil {
		return err
	}
	r := in.ProtoReflect()
	r.Set(field(in, "session"), protoreflect.ValueOfUint64(s.GetSession()))
	r.Set(field(in, "secret"), protoreflect.ValueOfBytes(open.GetSecret()))
	r.Set(field(in, "seq"), protoreflect.ValueOfUint64(1))
	return c.operator().Repeat(c.ctx, v.Name, name, in, out)
}

// openKeyed opens or finds the session for an Idempotency-Key, with about onceTTL remaining. The
// request that opened the session may have failed long ago, before it sent the command.
func (c *call) openKeyed(open *coorddv1.SessionOpenRequest, s *coorddv1.SessionOpenReply) error {
	err := c.operator().Repeat(c.ctx, verb.SessionOpen.Name, "", open, s)
	if err != nil || time.Duration(s.GetDeadline()-s.GetNow()) >= onceTTL-onceSlack {
		return err
	}
	renew := &coorddv1.SessionKeepaliveRequest{Session: s.GetSession(), Secret: open.GetSecret()}
	err = c.operator().Repeat(c.ctx, verb.SessionKeepalive.Name, "", renew, new(coorddv1.SessionReply))
	// The session has just expired, which also expires the key.
	if codeOf(err) == coorddv1.CodeSessionExpired {
		return c.operator().Repeat(c.ctx, verb.SessionOpen.Name, "", open, s)
	}
	return err
}

// openKeyedForCleanup is like openKeyed, but falls back to a cleanup session in a full namespace. Both
// sessions have the same nonce, so the cluster opens only one, and rejects a request for the other
// with REQUEST_REUSED.
func (c *call) openKeyedForCleanup(open *coorddv1.SessionOpenRequest, s *coorddv1.SessionOpenReply) error {
	open.Metadata = nil
	err := c.openKeyed(open, s)
	if code := codeOf(err); code != coorddv1.CodeQuota && code != coorddv1.CodeRequestReused {
		return err
	}
	open.Metadata = verb.CleanupMetadata()
	err = c.openKeyed(open, s)
	if codeOf(err) != coorddv1.CodeRequestReused {
		return err
	}
	// A concurrent retry has found room for the ordinary session.
	open.Metadata = nil
	return c.openKeyed(open, s)
}

// openUnkeyed opens a session with a nonce that is private to this request. If the response is
// lost, no retry can find the session, so openUnkeyed closes it in the background.
func (c *call) openUnkeyed(open *coorddv1.SessionOpenRequest, s *coorddv1.SessionOpenReply) error {
	err := c.operator().Repeat(c.ctx, verb.SessionOpen.Name, "", open, s)
	if errors.Is(err, client.ErrOutcomeUnknown) {
		c.discard(open, 0)
	}
	return err
}

// discard closes the session created by an open request in the background. If the session's ID is
// unknown (0), discard resends the open request to learn it.
func (c *call) discard(open *coorddv1.SessionOpenRequest, session uint64) {
	c.inBackground(discardTimeout, func(ctx context.Context) {
		if session == 0 {
			var s coorddv1.SessionOpenReply
			if c.sendWithRetry(ctx, verb.SessionOpen, open, &s) != nil {
				return
			}
			session = s.GetSession()
		}
		m := &coorddv1.SessionCloseRequest{Session: session, Secret: open.GetSecret()}
		// On failure the session expires.
		_ = c.sendWithRetry(ctx, verb.SessionClose, m, new(coorddv1.SessionCloseReply))
	})
}

// sendWithRetry retries an idempotent request until its outcome is known or ctx is canceled.
func (c *call) sendWithRetry(ctx context.Context, v *verb.Spec, in, out proto.Message) error {
	for {
		err := c.operator().Repeat(ctx, v.Name, "", in, out)
		if !transient(err) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(discardBackoff):
		}
	}
}
