package service

import (
	"crypto/sha256"
	"math"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
)

const (
	minSecretBytes = 16 // 128 bits
	maxSecretBytes = 64
	// longestWait is far beyond any use and keeps cluster times from overflowing.
	longestWait = 100 * 365 * 24 * time.Hour
)

func hashSecret(secret []byte) (h machine.SecretHash) {
	sum := sha256.Sum256(secret)
	copy(h[:], sum[:])
	return h
}

// envelope is what the requests of a session have in common. A request has the parts that its message has.
type envelope struct {
	session, generation, seq, ack, eventsSeen uint64
	secret                                    []byte
	notAfter                                  int64
	cluster                                   string
}

func envelopeOf(m proto.Message) (e envelope) {
	if m, ok := m.(interface{ GetSession() uint64 }); ok {
		e.session = m.GetSession()
	}
	if m, ok := m.(interface{ GetSecret() []byte }); ok {
		e.secret = m.GetSecret()
	}
	if m, ok := m.(interface{ GetGeneration() uint64 }); ok {
		e.generation = m.GetGeneration()
	}
	if m, ok := m.(interface{ GetSeq() uint64 }); ok {
		e.seq = m.GetSeq()
	}
	if m, ok := m.(interface{ GetAck() uint64 }); ok {
		e.ack = m.GetAck()
	}
	if m, ok := m.(interface{ GetEventsSeen() uint64 }); ok {
		e.eventsSeen = m.GetEventsSeen()
	}
	if m, ok := m.(interface{ GetNotAfter() int64 }); ok {
		e.notAfter = m.GetNotAfter()
	}
	if m, ok := m.(interface{ GetCluster() string }); ok {
		e.cluster = m.GetCluster()
	}
	return e
}

// check says what a verb needs of its envelope.
func (e *envelope) check(v *verb) *coorddv1.Error {
	switch {
	case e.session == 0 && v.anonymous && e.seq != 0:
		return badRequest("seq without session: a request without a session has no seq")
	case e.session == 0 && v.anonymous:
		return nil
	case e.session == 0:
		return badRequest("session is missing")
	case e.seq == 0 && !v.noSeq:
		return badRequest("seq is missing: count a session's commands from 1 on")
	}
	return nil
}

func (e *envelope) into(c *machine.Command) {
	c.Session, c.Generation, c.Seq, c.Ack = e.session, e.generation, e.seq, e.ack
	c.NotAfter, c.EventsSeen = e.notAfter, e.eventsSeen
	if len(e.secret) > 0 {
		c.Secret = hashSecret(e.secret)
	}
}

// command makes the machine's command of a checked request. It does not look at cluster (see wrongCluster).
func (v *verb) command(l *Limits, ns, name string, m proto.Message, e *envelope) (c machine.Command, bad *coorddv1.Error) {
	if bad := e.check(v); bad != nil {
		return c, bad
	}
	c.Kind, c.Namespace, c.Name = v.kind, ns, name
	e.into(&c)
	return c, v.fill(l, m, &c)
}

func fillNothing(*Limits, proto.Message, *machine.Command) *coorddv1.Error { return nil }

func fillOpen(l *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.SessionOpenRequest)
	ttl, bad := sessionTTL(l, m)
	switch {
	case bad != nil:
		return bad
	case len(m.Nonce) > 0 && len(m.Secret) == 0:
		return badRequest("nonce needs a secret of the client's own")
	}
	c.Body = &machine.Open{TTL: ttl, Owner: m.Owner, Metadata: m.Metadata, Nonce: m.Nonce}
	if bad := c.Body.(*machine.Open).Check(); bad != "" {
		return wrong(bad)
	}
	if bad := checkText("owner", m.Owner, machine.MaxOwnerBytes); bad != nil {
		return bad
	}
	return checkMetadata(m.Metadata)
}

// sessionTTL reads the TTL of a session that is to be opened, and checks the client's own secret for it, if there is one.
func sessionTTL(l *Limits, m interface {
	GetTtl() *durationpb.Duration
	GetSecret() []byte
}) (int64, *coorddv1.Error) {
	if n := len(m.GetSecret()); n > 0 && n < minSecretBytes || n > maxSecretBytes {
		return 0, badRequest("secret has %d bytes, %d to %d are allowed", n, minSecretBytes, maxSecretBytes)
	}
	ttl, bad := duration("ttl", m.GetTtl(), l.TTLDefault)
	return int64(ttl), bad
}

func fillResume(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.SessionResumeRequest)
	c.Body = &machine.Resume{Nonce: m.Nonce}
	return wrong(machine.CheckNonce(m.Nonce))
}

func unsupported(what string) *coorddv1.Error {
	return badRequest("%s is not supported by this version", what)
}

// duration reads a duration that may be absent.
func duration(field string, d *durationpb.Duration, absent time.Duration) (time.Duration, *coorddv1.Error) {
	if d == nil {
		return absent, nil
	}
	if d.CheckValid() != nil || d.Seconds > math.MaxInt64/int64(time.Second) || d.Seconds < math.MinInt64/int64(time.Second) {
		return 0, badRequest("%s is out of range", field)
	}
	return d.AsDuration(), nil
}

// checkText checks a text that is shown to people.
func checkText(field, s string, maxBytes int) *coorddv1.Error {
	if bad := machine.CheckText(field, s, maxBytes); bad != "" {
		return wrong(bad)
	}
	for _, r := range s {
		if unicode.IsControl(r) {
			return badRequest("%s holds the control character %U", field, r)
		}
	}
	return nil
}

func checkMetadata(md map[string]string) *coorddv1.Error {
	if _, empty := md[""]; empty {
		return badRequest("metadata has an empty key")
	}
	return wrong(machine.CheckMetadata(md))
}

// refused is the error for what a check of the machine says, nil for "".
func refused(code machine.Code, text string) *coorddv1.Error {
	if text == "" {
		return nil
	}
	return coorddv1.NewError(code.String(), text)
}

func wrong(text string) *coorddv1.Error { return refused(machine.CodeBadRequest, text) }
