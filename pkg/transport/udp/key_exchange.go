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

// keyExchangeVersion is the first byte of an encoded keyShare.
const keyExchangeVersion = 1

// keyShareBytes is the size of an encoded keyShare.
const keyShareBytes = 1 + 8 + 16 + 16 + 8 + 2 + 32

// errKeyShare means that an offer or its response is invalid.
var errKeyShare = errors.New("udp: key exchange failed")

// keyShare is one side's key exchange message. Key shares are sent after the TCP handshake, so TLS,
// if enabled, authenticates them.
type keyShare struct {
	member      raft.MemberID
	incarnation raft.Incarnation
	cluster     raft.ClusterID
	session     seal.ID  // session ID for datagrams sent to this side
	port        uint16   // UDP port of this side; 0 means the TCP port
	public      [32]byte // ephemeral X25519 public key (RFC 7748)
}

func (t *keyShare) append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, keyExchangeVersion), uint64(t.member))
	dst = append(append(dst, t.incarnation[:]...), t.cluster[:]...)
	dst = binary.LittleEndian.AppendUint16(append(dst, t.session[:]...), t.port)
	return append(dst, t.public[:]...)
}

// parseKeyShare decodes the output of keyShare.append.
func parseKeyShare(b []byte) (t keyShare, err error) {
	if len(b) != keyShareBytes || b[0] != keyExchangeVersion {
		return t, fmt.Errorf("%w: malformed key share of %d bytes", errKeyShare, len(b))
	}
	t.member = raft.MemberID(binary.LittleEndian.Uint64(b[1:]))
	copy(t.incarnation[:], b[9:])
	copy(t.cluster[:], b[25:])
	copy(t.session[:], b[41:])
	t.port = binary.LittleEndian.Uint16(b[49:])
	copy(t.public[:], b[51:])
	return t, nil
}

// newKeyShare generates an ephemeral key and this node's key share.
func newKeyShare(self transport.Identity, port uint16) (*ecdh.PrivateKey, keyShare, error) {
	private, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, keyShare{}, err
	}
	t := keyShare{
		member:      self.Member,
		incarnation: self.Incarnation,
		cluster:     self.Cluster,
		port:        port,
		public:      [32]byte(private.PublicKey().Bytes()),
	}
	rand.Read(t.session[:])
	return private, t, nil
}

// verify checks that the key share belongs to the connection's peer.
func (t *keyShare) verify(peer transport.Identity) error {
	if t.member != peer.Member || t.incarnation != peer.Incarnation {
		return fmt.Errorf("%w: member %s sent a key share with a different member ID or incarnation (member %s)",
			errKeyShare, peer.Member, t.member)
	}
	return nil
}

// secrets derives the sending secrets of the offerer and the responder (RFC 5869). Both secrets are
// bound to the whole transcript: members, incarnations, cluster and session IDs.
func secrets(private *ecdh.PrivateKey, offer, response, theirs *keyShare) (offerer, responder []byte, err error) {
	public, err := ecdh.X25519().NewPublicKey(theirs.public[:])
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errKeyShare, err)
	}
	shared, err := private.ECDH(public)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errKeyShare, err)
	}
	transcript := sha256.Sum256(response.append(offer.append(nil)))
	key, err := hkdf.Extract(sha256.New, shared, transcript[:])
	if err != nil {
		return nil, nil, err
	}
	if offerer, err = hkdf.Expand(sha256.New, key, "coordd udp offerer", seal.SecretBytes); err != nil {
		return nil, nil, err
	}
	responder, err = hkdf.Expand(sha256.New, key, "coordd udp answerer", seal.SecretBytes)
	return offerer, responder, err
}
