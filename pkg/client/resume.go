package client

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Token lets a process resume a session, for example after a restart; see [Client.ResumeSession].
// It contains the session's secret, so store it securely. String omits the secret, and MarshalText
// includes it.
type Token struct {
	Namespace string
	Cluster   string
	Session   uint64
	Secret    []byte
}

// Token returns the token needed to resume the session.
func (s *Session) Token() Token {
	return Token{
		Namespace: s.cfg.namespace,
		Cluster:   s.c.clusterID(),
		Session:   s.id,
		Secret:    append([]byte(nil), s.secret...),
	}
}

const tokenPrefix = "coordd1"

var errToken = errors.New("invalid session token")

// String describes the session without revealing its secret.
func (t Token) String() string {
	return fmt.Sprintf("session %d in namespace %s", t.Session, t.Namespace)
}

// GoString returns the same as String, so that %#v does not reveal the secret.
func (t Token) GoString() string { return t.String() }

// MarshalText encodes the token, including its secret, as text without whitespace.
func (t Token) MarshalText() ([]byte, error) {
	return []byte(strings.Join([]string{tokenPrefix, t.Namespace, strconv.FormatUint(t.Session, 10),
		base64.RawURLEncoding.EncodeToString(t.Secret), base64.RawURLEncoding.EncodeToString([]byte(t.Cluster))}, ".")), nil
}

// UnmarshalText decodes a token encoded by MarshalText.
func (t *Token) UnmarshalText(text []byte) error {
	parts := strings.Split(string(text), ".")
	if len(parts) != 5 || parts[0] != tokenPrefix || subjects.CheckNamespace(parts[1]) != nil {
		return errToken
	}
	session, err := strconv.ParseUint(parts[2], 10, 64)
	if err != nil {
		return errToken
	}
	secret, err := base64.RawURLEncoding.DecodeString(parts[3])
	if err != nil {
		return errToken
	}
	cluster, err := base64.RawURLEncoding.DecodeString(parts[4])
	if err != nil {
		return errToken
	}
	*t = Token{Namespace: parts[1], Session: session, Secret: secret, Cluster: string(cluster)}
	return nil
}

// ResumeSession takes over a session that has not expired. The previous owner loses the session,
// and its pending requests are canceled. Each held lock gets a new fencing token and is available
// from [Session.Locks]. ctx bounds only this call.
//
// Unless Session.Locks has returned an inherited lock, the first call that acquires the same name
// in the same mode continues that hold, with its original options. A leader therefore continues to
// lead in [Election.Run]. A call that would wait for an inherited lock that it cannot continue
// fails with [ErrBadRequest].
func (c *Client) ResumeSession(ctx context.Context, t Token) (*Session, error) {
	if t.Session == 0 || len(t.Secret) == 0 || subjects.CheckNamespace(t.Namespace) != nil {
		return nil, fmt.Errorf("failed to resume session: %w", errToken)
	}
	cfg := c.cfg
	cfg.namespace = t.Namespace
	nonce := make([]byte, 16)
	rand.Read(nonce)
	req := &coorddv1.SessionResumeRequest{Session: t.Session, Secret: t.Secret, Nonce: nonce, Cluster: t.Cluster}
	var rep coorddv1.SessionReply
	q := requestOptions{subject: cfg.subject(verb.SessionResume, ""), limit: cfg.timeout, effect: unsequenced}
	sent, err := c.roundTrip(ctx, q, req, &rep)
	if err != nil {
		return nil, fmt.Errorf("failed to resume %v: %w", t, err)
	}
	c.recordClusterID(t.Cluster)
	s := c.newSession(cfg, t.Session, append([]byte(nil), t.Secret...),
		rep.GetGeneration(), rep.GetTtl().AsDuration(), rep.GetHighestSeq()+1)
	s.core.EventsSeen = rep.GetEventSeq()
	if !s.lease.renew(sent, rep.GetNow(), rep.GetDeadline()) {
		s.closeInBackground()
		return nil, fmt.Errorf("failed to resume %v: response arrived too late: %w", t, ErrSessionExpired)
	}
	holds, waits := session.Resumed(&rep)
	for _, h := range holds {
		l := newLock(s, session.Grant{Name: h.GetName(), Fence: h.GetFence(), Until: h.GetUntil()}, context.Background(), nil)
		l.mode = Mode(h.GetMode().String())
		s.holdLocked(l, rep.GetIndex())
		s.inherit(l, h.GetCount(), rep.GetIndex())
	}
	if err := s.begin(ctx); err != nil {
		return nil, err
	}
	for _, w := range waits {
		t := newTicket(s, &acquireSpec{noun: "wait for", Request: *w.Request}, context.Background())
		t.Seq = w.Seq
		t.State = w.State
		t.Withdrawn = w.Withdrawn
		s.cancelTicket(t, func() {})
	}
	return s, nil
}
