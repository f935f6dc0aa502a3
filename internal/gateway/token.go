package gateway

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/gateway/hold"
)

const (
	tokenHeader = "Coordd-Token"
	markBytes   = 8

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
	if own := g.cfg.Cluster(); own == string(text) {
		return own
	}
	return string(text)
}

// newSecret generates a random 128-bit secret.
func newSecret() []byte { return randomBytes(hold.SecretBytes) }

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // crypto/rand.Read never fails
	return b
}
