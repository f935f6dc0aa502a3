package handler

import (
	"bytes"
	"crypto/sha256"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	minSecretBytes = 16 // 128 bits
	maxSecretBytes = 64
)

// HashSecret returns the form of a session secret that the machine stores.
func HashSecret(secret []byte) (h machine.SecretHash) {
	sum := sha256.Sum256(secret)
	copy(h[:], sum[:])
	return h
}

// envelope holds the fields common to session requests. Fields that a message lacks are zero.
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

// check validates the envelope against the verb's requirements.
func (e *envelope) check(v *verb.Spec) *coorddv1.Error {
	switch {
	case e.session == 0 && !v.NeedsSession() && e.seq != 0:
		return BadRequest("seq requires a session")
	case e.session == 0 && !v.NeedsSession():
		return nil
	case e.session == 0:
		return BadRequest("session is required")
	case e.seq == 0 && v.Sequenced():
		return BadRequest("seq is required; number each session's commands starting at 1")
	}
	return nil
}

func (e *envelope) into(c *machine.Command) {
	c.Session = e.session
	c.Generation = e.generation
	c.Seq = e.seq
	c.Ack = e.ack
	c.NotAfter = e.notAfter
	c.EventsSeen = e.eventsSeen
	if len(e.secret) > 0 {
		c.Secret = HashSecret(e.secret)
	}
}

// checkMatches verifies that the envelope fields set in a nested command match the batch's
// envelope.
func (e *envelope) checkMatches(outer *envelope) *coorddv1.Error {
	for _, f := range []struct {
		name    string
		differs bool
	}{
		{"session", e.session != 0 && e.session != outer.session},
		{"generation", e.generation != 0 && e.generation != outer.generation},
		{"seq", e.seq != 0 && e.seq != outer.seq},
		{"cluster", e.cluster != "" && e.cluster != outer.cluster},
		{"secret", len(e.secret) > 0 && !bytes.Equal(e.secret, outer.secret)},
	} {
		if f.differs {
			return BadRequest("%s differs from the batch's value; set it outside of body", f.name)
		}
	}
	return nil
}

// CheckCluster rejects a request that names another cluster.
func CheckCluster(n Node, m proto.Message) *coorddv1.Error {
	e := envelopeOf(m)
	return e.checkCluster(n)
}

func (e *envelope) checkCluster(n Node) *coorddv1.Error {
	if e.cluster == "" {
		return nil
	}
	if id := n.ClusterID(); e.cluster != id {
		return Errorf(coorddv1.CodeWrongCluster, "request is for cluster %s, but this is cluster %s (%s)",
			document.Quote(e.cluster), id, n.Settings().ClusterName)
	}
	return nil
}
