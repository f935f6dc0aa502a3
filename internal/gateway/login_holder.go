package gateway

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// sessionCheckTimeout limits the wait for a new session to appear in this node's state.
const sessionCheckTimeout = 3 * time.Second

// holder is a live session whose secret was sent with a request, in a lock token or as a parameter.
// Only a user with access to the session's namespace could have opened the session. Every node can
// verify the session in its replicated state, even after a restart.
type holder struct {
	ns      string
	session uint64
}

// connectHolder handles a request that a login limit rejected, so that other callers' failed logins
// cannot make a holder lose its lock. The session does not replace the login: NATS still checks the
// password. Any other request gets the original rejection.
func (c *call) connectHolder(a attempt, rejection error) (*loginConn, error) {
	if c.login.Role != User || c.g.cfg.CheckSession == nil {
		return nil, rejection
	}
	proof := c.sessionProof()
	c.endTurn()
	if proof == nil {
		return nil, rejection
	}
	ctx, cancel := context.WithTimeout(c.ctx, sessionCheckTimeout)
	defer cancel()
	switch live, err := c.g.cfg.CheckSession(ctx, c.ns, proof.GetSession(), proof.GetSecret()); {
	case err != nil:
		return nil, reject(coorddv1.CodeNotLeader, "this node failed to check the session (%v): retry on another node",
			err)
	case !live:
		return nil, rejection
	}
	a.holder = &holder{c.ns, proof.GetSession()}
	p := &c.g.callers
	if conn, err := p.acquire(c.ctx, &a); err != errTooManyFailures {
		return conn, err
	}
	return p.acquireBlocked(c.ctx, &a, proof)
}

// sessionProof returns the session and the secret that the request carries, or nil.
func (c *call) sessionProof() *coorddv1.SessionKeepaliveRequest {
	hasToken := slices.Contains(c.route.headers, tokenHeader) && c.r.Header.Get(tokenHeader) != ""
	if _, hasSecret := c.route.known()["secret"]; !hasToken && !hasSecret || c.readInput() != nil {
		return nil
	}
	if hasToken {
		t, err := c.readToken()
		if err != nil {
			return nil
		}
		return &coorddv1.SessionKeepaliveRequest{Session: t.Session, Secret: t.Secret}
	}
	own := params{}
	for _, name := range []string{"session", "secret"} {
		if value := c.params[name]; value != nil {
			own[name] = value
		}
	}
	if session, ok := c.segment.lookup("session"); ok {
		own.set("session", session)
	}
	proof := new(coorddv1.SessionKeepaliveRequest)
	if own.into(proof) != nil || proof.GetSession() == 0 {
		return nil
	}
	return proof
}

// acquireBlocked verifies a holder's login at a blocked address. Verifications from one address are
// serialized, so that concurrent guesses do not exceed the limit.
func (p *callers) acquireBlocked(
	ctx context.Context, a *attempt, proof *coorddv1.SessionKeepaliveRequest,
) (*loginConn, error) {
	p.mu.Lock()
	f := p.failures[a.from]
	p.mu.Unlock()
	if f != nil { // nil if the address table has just overflowed
		select {
		case f.verifySem <- struct{}{}:
			defer func() { <-f.verifySem }()
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	// Another request may have verified the login while this one waited.
	if conn, err := p.acquire(ctx, a); err != errTooManyFailures {
		return conn, err
	}
	now := time.Now()
	p.mu.Lock()
	f = p.failures.of(a.from, now)
	allowed := f.allowsHolder(a.holder) && !f.hasCachedRejection(a.key, now)
	p.mu.Unlock()
	if !allowed {
		return nil, errTooManyFailures
	}
	switch err := p.verify(a, proof); err {
	case nil:
		a.verified = true
		return p.acquire(ctx, a)
	case errWrongLogin:
		p.mu.Lock()
		defer p.mu.Unlock()
		p.failures.add(a.from, a.key, a.holder, time.Now())
		return nil, errTooManyFailures
	default:
		return nil, err
	}
}

// verify checks that NATS accepts the login and lets it renew sessions in the holder's namespace.
// Both failures are errWrongLogin, so a session reveals nothing about the passwords of other
// namespaces. verify uses a separate connection, because a connection keeps only its last error.
func (p *callers) verify(a *attempt, proof *coorddv1.SessionKeepaliveRequest) error {
	body, err := proto.Marshal(proof)
	if err != nil {
		return err
	}
	nc, err := p.dial(a.login, nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err != nil {
		return err
	}
	defer nc.Close()
	subject := p.g.prefix + verb.SessionKeepalive.Subject(a.holder.ns, "")
	if nc.Publish(subject, body) != nil || nc.FlushTimeout(connectTimeout) != nil || nc.LastError() != nil {
		return errWrongLogin
	}
	return nil
}
