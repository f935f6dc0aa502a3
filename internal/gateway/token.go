package gateway

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"strconv"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/hold"
)

const (
	tokenHeader   = "Coordd-Token"
	keyHeader     = "Idempotency-Key"
	releaseHeader = "Idempotency-Release"

	markBytes   = 8
	maxKeyBytes = 255
	// usualScopeBytes is enough to derive the values of most keys without allocating.
	usualScopeBytes = 256

	// A token contains a format byte, the holder's session ID and secret, and a hash of the lock
	// name, so any node can renew and release the lock without local state. Format 2 appends the
	// cluster ID; nodes issue it once all members accept it.
	tokenPlain, tokenWithCluster = 1, 2
	tokenBytes                   = 1 + 8 + hold.SecretBytes + markBytes
	clusterBytes                 = 16
)

// markOf returns the hash that binds a token to one lock.
func markOf(ns, name string) (m [markBytes]byte) {
	text := append(append(make([]byte, 0, 128), ns...), 0)
	sum := sha256.Sum256(append(text, name...))
	copy(m[:], sum[:])
	return m
}

// tokenText encodes a token. Tokens must never be logged.
func (c *call) tokenText(t hold.Token) string { return string(c.appendToken(nil, t)) }

func (c *call) appendToken(text []byte, t hold.Token) []byte {
	mark := markOf(c.ns, c.name())
	b := append(make([]byte, 0, tokenBytes+clusterBytes), tokenPlain)
	b = append(append(binary.BigEndian.AppendUint64(b, t.Session), t.Secret...), mark[:]...)
	if long, err := hex.AppendDecode(b, []byte(t.Cluster)); err == nil && len(long) == len(b)+clusterBytes {
		b = long
		b[0] = tokenWithCluster
	}
	return base64.RawURLEncoding.AppendEncode(text, b)
}

// readToken parses the request's hold token, and checks that it belongs to the lock.
func (c *call) readToken() (hold.Token, error) {
	text := c.r.Header.Get(tokenHeader)
	if text == "" {
		return hold.Token{}, badRequest("missing %s header: send the token from the POST response", tokenHeader)
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	plain := len(b) == tokenBytes && b[0] == tokenPlain
	withCluster := len(b) == tokenBytes+clusterBytes && b[0] == tokenWithCluster
	if err != nil || !plain && !withCluster || binary.BigEndian.Uint64(b[1:]) == 0 {
		return hold.Token{}, badRequest("malformed token in the %s header", tokenHeader)
	}
	if [markBytes]byte(b[tokenBytes-markBytes:]) != markOf(c.ns, c.name()) {
		return hold.Token{}, reject(coorddv1.CodeNotHeld, "the token does not belong to %q", c.name())
	}
	return hold.Token{
		Session: binary.BigEndian.Uint64(b[1:]),
		Secret:  b[9 : 9+hold.SecretBytes],
		Cluster: c.g.clusterText(b[tokenBytes:]),
	}, nil
}

// clusterText returns a cluster ID in hexadecimal. This cluster's own ID needs no allocation.
func (g *Gateway) clusterText(id []byte) string {
	text := hex.AppendEncode(make([]byte, 0, 2*clusterBytes), id)
	if own, _ := g.cfg.Cluster(); own == string(text) {
		return own
	}
	return string(text)
}

// idempotencyKey holds the values derived from an Idempotency-Key, which are the same on every
// node.
type idempotencyKey struct {
	nonce  [sha256.Size]byte // identifies the request
	secret [sha256.Size]byte // session secret, known only to gateways
	seal   cipher.AEAD
}

// key reads the Idempotency-Key, or returns nil if there is none. All derived values depend on the
// login, including its password, so knowing another user's key grants no access.
func (c *call) key() (*idempotencyKey, error) {
	values := c.r.Header.Values(keyHeader)
	if len(values) == 0 {
		return nil, nil
	}
	text := values[0]
	if text == "" { // reject an empty key, because the caller expects idempotency
		return nil, badRequest("%s must not be empty", keyHeader)
	}
	if len(text) > maxKeyBytes {
		return nil, badRequest("%s is %d bytes long; the limit is %d", keyHeader, len(text), maxKeyBytes)
	}
	scope := c.appendKeyScope(make([]byte, 0, usualScopeBytes), text)
	sealKey := derive("seal", scope)
	block, err := aes.NewCipher(sealKey[:])
	if err != nil {
		return nil, err
	}
	seal, err := cipher.NewGCMWithRandomNonce(block)
	return &idempotencyKey{nonce: derive("nonce", scope), secret: derive("secret", scope), seal: seal}, err
}

// appendKeyScope appends the text that binds a key to the caller's login and namespace. Nodes of all
// releases must produce the same text.
func (c *call) appendKeyScope(b []byte, key string) []byte {
	b = strconv.AppendInt(append(b, ' '), int64(c.login.Role), 10)
	for _, part := range [...]string{c.login.User, c.login.Password, c.ns, key} {
		b = strconv.AppendQuote(append(b, ' '), part)
	}
	return b
}

// derive returns a key's value for one purpose.
func derive(purpose string, scope []byte) [sha256.Size]byte {
	text := append(make([]byte, 0, usualScopeBytes), purpose...)
	return sha256.Sum256(append(text, scope...))
}

// releasedNonce returns the nonce of the key in the Idempotency-Release header, or nil. The header
// is a hint, so an invalid key does not fail the request.
func (c *call) releasedNonce() []byte {
	key := c.r.Header.Get(releaseHeader)
	if key == "" || len(key) > maxKeyBytes || c.g.cfg.ForgetsResults == nil || !c.g.cfg.ForgetsResults() {
		return nil
	}
	nonce := derive("nonce", c.appendKeyScope(make([]byte, 0, usualScopeBytes), key))
	return nonce[:]
}

// Nonce implements hold.Key, as do Seal and Open.
func (k *idempotencyKey) Nonce() []byte { return k.nonce[:] }

func (k *idempotencyKey) Seal(plain []byte) []byte { return k.seal.Seal(nil, nil, plain, nil) }

func (k *idempotencyKey) Open(sealed []byte) ([]byte, bool) {
	plain, err := k.seal.Open(nil, nil, sealed, nil)
	return plain, err == nil
}

// newSecret generates a random 128-bit secret.
func newSecret() []byte { return randomBytes(hold.SecretBytes) }

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // crypto/rand.Read never fails
	return b
}
