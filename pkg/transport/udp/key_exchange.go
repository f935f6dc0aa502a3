package udp

import (
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/udp/seal"
)

// agreeVersion is the first byte of what two nodes say to agree on keys.
const agreeVersion = 1

// termsBytes is the size of it.
const termsBytes = 1 + 8 + 16 + 16 + 8 + 2 + 32

// errTerms is of an offer or an answer that cannot be taken.
var errTerms = errors.New("udp: keys cannot be agreed")

// terms is what each side says to agree on the keys of a session, over a connection on which both know each other: with
// TLS they proved who they are, and so did whoever made the key.
type terms struct {
	member      raft.MemberID
	incarnation raft.Incarnation
	cluster     raft.ClusterID
	session     seal.ID  // that datagrams to this side begin with
	port        uint16   // of datagrams to this side; 0: the one that connections go to
	public      [32]byte // of X25519, made for this session (RFC 7748)
}

func (t *terms) append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, agreeVersion), uint64(t.member))
	dst = append(append(dst, t.incarnation[:]...), t.cluster[:]...)
	dst = binary.LittleEndian.AppendUint16(append(dst, t.session[:]...), t.port)
	return append(dst, t.public[:]...)
}

// termsOf reads what append wrote.
func termsOf(b []byte) (t terms, err error) {
	if len(b) != termsBytes || b[0] != agreeVersion {
		return t, fmt.Errorf("%w: %d bytes", errTerms, len(b))
	}
	t.member = raft.MemberID(binary.LittleEndian.Uint64(b[1:]))
	copy(t.incarnation[:], b[9:])
	copy(t.cluster[:], b[25:])
	copy(t.session[:], b[41:])
	t.port = binary.LittleEndian.Uint16(b[49:])
	copy(t.public[:], b[51:])
	return t, nil
}

// newTerms makes this node's side of an agreement, with a key that is for nothing else.
func newTerms(self transport.Identity, port uint16) (*ecdh.PrivateKey, terms, error) {
	private, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, terms{}, err
	}
	t := terms{member: self.Member, incarnation: self.Incarnation, cluster: self.Cluster, port: port, public: [32]byte(private.PublicKey().Bytes())}
	rand.Read(t.session[:])
	return private, t, nil
}

// from checks that terms are those of the peer at the other end of the connection.
func (t *terms) from(peer transport.Identity) error {
	if t.member != peer.Member || t.incarnation != peer.Incarnation {
		return fmt.Errorf("%w: member %s makes terms as member %s", errTerms, peer.Member, t.member)
	}
	return nil
}

// secrets derives a secret for each direction (RFC 5869): that of who offered, and that of who answered. All that both
// sides said is bound into them: members, incarnations, cluster and session.
func secrets(private *ecdh.PrivateKey, offer, answer, theirs *terms) (offerer, answerer []byte, err error) {
	public, err := ecdh.X25519().NewPublicKey(theirs.public[:])
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errTerms, err)
	}
	shared, err := private.ECDH(public)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errTerms, err)
	}
	said := sha256.Sum256(answer.append(offer.append(nil)))
	key, err := hkdf.Extract(sha256.New, shared, said[:])
	if err != nil {
		return nil, nil, err
	}
	if offerer, err = hkdf.Expand(sha256.New, key, "coordd udp offerer", seal.SecretBytes); err != nil {
		return nil, nil, err
	}
	answerer, err = hkdf.Expand(sha256.New, key, "coordd udp answerer", seal.SecretBytes)
	return offerer, answerer, err
}
