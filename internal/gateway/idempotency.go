package gateway

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"strconv"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/version"
)

// Every node derives the same nonce, session secret and sealing key from an Idempotency-Key. Other
// users must not be able to compute them, so they depend on the login's password or, without one,
// on the cluster secret.
//
// A cluster has no secret until its upgrade is finished, and uses the *plain* values until then. The
// order of the log decides: a request keeps the plain values if, and only if, its session precedes
// the secret. idempotency_upgrade.go has the rules for requests that overlap with that moment.

const (
	keyHeader     = "Idempotency-Key"
	releaseHeader = "Idempotency-Release"

	maxKeyBytes = 255
	// usualScopeBytes is enough to derive the values of most keys without allocating.
	usualScopeBytes = 256
)

// SecretSource reads the cluster secret from this node's replica. *service.Service implements it.
type SecretSource interface {
	// Secret returns nil until this node has applied the secret.
	Secret() (secret []byte, lastEarlierSession uint64)
	// AwaitSecret waits briefly if a new cluster is about to create its secret.
	AwaitSecret(ctx context.Context)
	// AwaitApplied returns once this node has applied the entry at index.
	AwaitApplied(ctx context.Context, index uint64) error
	// IsEarlierTake reports whether a lock.take with a plain nonce preceded the secret. later is the
	// request's other nonce.
	IsEarlierTake(ctx context.Context, ns string, nonce, later []byte) (bool, error)
	// IsEarlierOpen reports whether a session.open with a plain session secret preceded the secret.
	IsEarlierOpen(ctx context.Context, ns string, nonce, secret []byte) (bool, error)
}

// keyValues holds the values derived from an Idempotency-Key.
type keyValues struct {
	nonce  [sha256.Size]byte // identifies the request
	secret [sha256.Size]byte // session secret, known only to gateways
	seal   cipher.AEAD
}

// idempotencyKey is an Idempotency-Key, bound to the caller's login and namespace.
type idempotencyKey struct {
	plain  keyValues
	source SecretSource // nil if the plain values are final
	scope  []byte       // set with source

	protected *keyValues // depends on the cluster secret; nil until this node has the secret
	earlier   bool       // a lock.take with the plain nonce preceded the secret
}

// key reads the Idempotency-Key, or returns nil if there is none.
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
	k := &idempotencyKey{plain: deriveValues(scope), source: c.secretSource()}
	if k.source != nil {
		k.scope = append(k.scope, scope...)
	}
	return k, nil
}

// secretSource returns nil for a login whose password protects its keys.
func (c *call) secretSource() SecretSource {
	if c.login.Password != "" {
		return nil
	}
	return c.g.cfg.Secrets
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

// protectScope returns a scope that only the nodes can compute. No plain scope starts with a colon.
func protectScope(secret, scope []byte) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write(scope)
	return mac.Sum(append(make([]byte, 0, 1+sha256.Size), ':'))
}

func deriveValues(scope []byte) keyValues {
	sealKey := derive("seal", scope)
	block, err := aes.NewCipher(sealKey[:])
	if err != nil {
		panic(err) // cannot happen: the key has a valid length
	}
	seal, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // cannot happen: the cipher is AES
	}
	return keyValues{nonce: derive("nonce", scope), secret: derive("secret", scope), seal: seal}
}

// derive returns a key's value for one purpose.
func derive(purpose string, scope []byte) [sha256.Size]byte {
	text := append(make([]byte, 0, usualScopeBytes), purpose...)
	return sha256.Sum256(append(text, scope...))
}

// protect derives the protected values if this node has the secret, and reports whether it has.
func (k *idempotencyKey) protect() bool {
	if k.protected != nil {
		return true
	}
	if secret, _ := k.source.Secret(); secret != nil {
		k.protected = new(deriveValues(protectScope(secret, k.scope)))
	}
	return k.protected != nil
}

// releasedNonce returns the nonce of the key in the Idempotency-Release header, or nil. The header
// is a hint, so an invalid key does not fail the request. The cluster ignores the protected nonce of
// an earlier request, whose result must remain to identify its retries.
func (c *call) releasedNonce() []byte {
	key := c.r.Header.Get(releaseHeader)
	if key == "" || len(key) > maxKeyBytes || c.g.cfg.VersionLimit() < version.V040 {
		return nil
	}
	scope := c.appendKeyScope(make([]byte, 0, usualScopeBytes), key)
	if source := c.secretSource(); source != nil {
		if secret, _ := source.Secret(); secret != nil {
			scope = protectScope(secret, append([]byte(nil), scope...)) // the copy keeps scope on the stack
		}
	}
	nonce := derive("nonce", scope)
	return nonce[:]
}

// takeValues returns the values for the next lock.take.
func (k *idempotencyKey) takeValues() *keyValues {
	if k.protected == nil || k.earlier {
		return &k.plain
	}
	return k.protected
}

// Nonce implements hold.Key, as do Seal and Open.
func (k *idempotencyKey) Nonce() []byte { return k.takeValues().nonce[:] }

func (k *idempotencyKey) Seal(plain []byte) []byte {
	return k.takeValues().seal.Seal(nil, nil, plain, nil)
}

// Open also accepts the plain values, with which an attempt may still have been in flight.
func (k *idempotencyKey) Open(sealed []byte) ([]byte, bool) {
	plain, err := cmp.Or(k.protected, &k.plain).seal.Open(nil, nil, sealed, nil)
	if err != nil && k.protected != nil {
		plain, err = k.plain.seal.Open(nil, nil, sealed, nil)
	}
	return plain, err == nil
}

// errStateUnavailable rejects a request whose node cannot determine the values of its key.
var errStateUnavailable = reject(coorddv1.CodeNotLeader, "this node has not caught up with the leader: retry")
