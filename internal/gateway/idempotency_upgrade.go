package gateway

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client"
)

// A node can send the plain values of a key although the cluster already has its secret, because
// the node lags or the request is delayed. A retry through another node then uses the protected
// values, so the plain request must have no effect. A session is checked after it was opened, and
// before anything runs in it. A lock.take acts at once, so the state machine rejects that command.

// replicaContext limits a wait for this node's replica.
func (c *call) replicaContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, cmp.Or(c.g.cfg.Timeout, commandTimeout))
}

// precedesSecret reports whether a session was opened before the cluster had a secret. This node
// must have applied the opening of that session.
func (k *idempotencyKey) precedesSecret(session uint64) bool {
	secret, lastEarlier := k.source.Secret()
	return secret == nil || session <= lastEarlier
}

// openWithKey opens or finds the session of a key. It sets open.Secret, with secretOf, before each
// call of send, which must fill reply. The nonce stays plain: the cluster identifies a session.open
// by its nonce and its secret together.
func (c *call) openWithKey(
	k *idempotencyKey, open *coorddv1.SessionOpenRequest, reply *coorddv1.SessionOpenReply,
	secretOf func(*keyValues) []byte, send func() error,
) error {
	open.Secret = secretOf(&k.plain)
	if k.source == nil {
		return send()
	}
	plain, err := c.opensPlain(k, open)
	if err != nil {
		return err
	}
	if plain {
		if err := send(); err != nil {
			return err
		}
		if err := c.catchUp(k, reply.GetIndex()); err != nil {
			return fmt.Errorf("%w: failed to confirm the session: %v", client.ErrOutcomeUnknown, err)
		}
		if k.precedesSecret(reply.GetSession()) {
			return nil
		}
		c.discard(proto.CloneOf(open), reply.GetSession())
		k.protect()
	}
	open.Secret = secretOf(k.protected)
	return send()
}

// opensPlain reports whether a session.open must be sent with the plain secret, which open has.
func (c *call) opensPlain(k *idempotencyKey, open *coorddv1.SessionOpenRequest) (bool, error) {
	if !c.hasSecret(k) {
		return true, nil
	}
	ctx, cancel := c.replicaContext(c.ctx)
	defer cancel()
	earlier, err := k.source.IsEarlierOpen(ctx, c.ns, open.GetNonce(), open.GetSecret())
	if err != nil {
		return false, errStateUnavailable
	}
	return earlier, nil
}

func (c *call) hasSecret(k *idempotencyKey) bool {
	if !k.protect() {
		k.source.AwaitSecret(c.g.ctx)
	}
	return k.protect()
}

func (c *call) catchUp(k *idempotencyKey, index uint64) error {
	ctx, cancel := c.replicaContext(c.g.drain)
	defer cancel()
	return k.source.AwaitApplied(ctx, index)
}

// selectTakeValues decides which values the next lock.take uses.
func (c *call) selectTakeValues(k *idempotencyKey) error {
	if !k.protect() {
		return nil
	}
	ctx, cancel := c.replicaContext(c.g.drain)
	defer cancel()
	earlier, err := k.source.IsEarlierTake(ctx, c.ns, k.plain.nonce[:], k.protected.nonce[:])
	if err != nil {
		return errStateUnavailable
	}
	k.earlier = earlier
	return nil
}

// plainTakes supervises the lock.take attempts that a request sends with the plain nonce.
type plainTakes struct {
	key      *idempotencyKey // nil if the request has no key, or its plain values are final
	attempts []uint64
}

// begin selects the values for a request's first attempt.
func (p *plainTakes) begin(c *call, k *idempotencyKey) error {
	if k == nil || k.source == nil {
		return nil
	}
	p.key = k
	if err := c.awaitVersionLimit(); err != nil {
		return err
	}
	if !c.hasSecret(k) {
		return nil
	}
	return c.selectTakeValues(k)
}

// awaitVersionLimit delays a lock.take while this node does not know the cluster's formats. The oldest
// format has no AfterIndex, so the state machine would execute a plain attempt as a new request.
func (c *call) awaitVersionLimit() error {
	deadline := c.arrived.Add(cmp.Or(c.g.cfg.Timeout, commandTimeout))
	for c.g.cfg.VersionLimit() == 0 {
		if time.Now().After(deadline) || !c.sleep(c.g.ctx, 10*time.Millisecond) {
			return errStateUnavailable
		}
	}
	return nil
}

// sending keeps a plain attempt from opening a session after the secret. The state machine rejects
// a lock.take whose AfterIndex precedes the secret, which is true of any index that this node knew
// without the secret. With the secret, the attempt may only find the earlier request.
func (p *plainTakes) sending(attempt uint64, request proto.Message) {
	take, ok := request.(*coorddv1.LockTakeRequest)
	if p.key == nil || !ok || !bytes.Equal(take.GetNonce(), p.key.plain.nonce[:]) {
		return
	}
	p.attempts = append(p.attempts, attempt)
	if secret, _ := p.key.source.Secret(); secret != nil && take.AfterIndex != 0 {
		take.AfterIndex = 1
	}
}

// received returns an error if the reply to a plain attempt does not belong to an earlier request.
// Such an attempt has acquired nothing, and the request sends it again with the current values.
func (p *plainTakes) received(c *call, attempt uint64, reply proto.Message) *coorddv1.Error {
	take, ok := reply.(*coorddv1.LockTakeReply)
	if !ok || !slices.Contains(p.attempts, attempt) || take.GetSession() != 0 && !take.GetRepeated() {
		return nil
	}
	if c.catchUp(p.key, take.GetIndex()) != nil || c.selectTakeValues(p.key) != nil {
		return coorddv1.NewError(coorddv1.CodeOutcomeUnknown, errStateUnavailable.reason.GetMessage())
	}
	current := p.key.takeValues() == &p.key.plain
	if session := take.GetSession(); session != 0 {
		current = p.key.precedesSecret(session)
	}
	if current {
		return nil
	}
	return coorddv1.NewError(coorddv1.CodeNotLeader, "the cluster has finished its upgrade: retry")
}
