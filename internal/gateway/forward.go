package gateway

import (
	"context"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/gateway/rolling"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// name returns the lock, sequence or pool name in the path.
func (c *call) name() string {
	if pool, ok := c.segment.lookup("pool"); ok {
		return pool
	}
	name, _ := c.segment.lookup("name")
	return name
}

// checkName rejects a name that is not valid in a NATS subject.
func (c *call) checkName() error {
	for _, param := range []string{"name", "pool"} {
		if name, ok := c.segment.lookup(param); ok {
			if err := subjects.CheckName(name); err != nil {
				return reject(coorddv1.CodeBadName, "name %v", err)
			}
		}
	}
	return nil
}

// message decodes the parameters into the request message of the route's verb. Path parameters fill
// the message fields of the same name. subject is the name to append to the NATS subject; it is
// empty if the message carries the name.
func (c *call) message() (m proto.Message, subject string, err error) {
	for field, name := range c.route.renamed {
		c.params.rename(name, field)
	}
	m, subject = c.route.in.ProtoReflect().New().Interface(), c.name()
	for name, text := range c.segment.all {
		if field(m, name) != nil {
			c.params.set(name, text)
			if text == subject {
				subject = ""
			}
		}
	}
	return m, subject, c.params.into(m)
}

func field(m proto.Message, name string) protoreflect.FieldDescriptor {
	return m.ProtoReflect().Descriptor().Fields().ByName(protoreflect.Name(name))
}

// sender sends one request to the cluster and decodes the reply into out.
type sender func(ctx context.Context, op *client.Operator, v *verb.Spec, name string, in, out proto.Message) error

// forward builds the route's request from the parameters, sends it, and writes the reply.
func (c *call) forward(send sender) error {
	in, name, err := c.message()
	if err != nil {
		return err
	}
	c.request = in
	out := c.route.out.ProtoReflect().New().Interface()
	if err := send(c.ctx, c.operator(), c.route.verb, name, in, out); err != nil {
		return err
	}
	return c.respondMessage(out)
}

// read forwards a request that needs no session.
func read(c *call) error {
	if !c.g.hasVerb(c.route.verb) {
		return c.forward(rolling.Read)
	}
	// Large responses arrive in bursts, so their turn must include the decoding.
	c.ctx = callopt.With(c.ctx, func(o *callopt.Options) { o.BeforeDecode = c.admitResponse })
	return c.forward(rolling.Send)
}

// cutOffTimeout gives a node enough time to serve a read locally, which is still possible if only
// NATS is partitioned.
const cutOffTimeout = 400 * time.Millisecond

// readAtAnyNode is like read for requests that any node can serve. A partitioned node fails fast
// instead of waiting for a leader, so that the caller can try another node.
func readAtAnyNode(c *call) error {
	if c.g.cfg.CutOff == nil || !c.g.cfg.CutOff() {
		return read(c)
	}
	var cancel context.CancelFunc
	c.ctx, cancel = context.WithTimeout(c.ctx, cutOffTimeout)
	defer cancel()
	if err := read(c); !transient(err) {
		return err
	}
	return reject(coorddv1.CodeNotLeader, "this node is partitioned from the cluster: retry on another node")
}

// inSession forwards a request in the caller's own session. Such a request is safe to resend.
func inSession(c *call) error {
	send := func(ctx context.Context, op *client.Operator, v *verb.Spec, name string, in, out proto.Message) error {
		return op.Repeat(ctx, v.Name, name, in, out)
	}
	return c.forward(send)
}

// command executes a command exactly once, in the caller's own session if the request has one.
func command(c *call) error {
	key, err := c.key()
	if err != nil {
		return err
	}
	send := func(ctx context.Context, op *client.Operator, v *verb.Spec, name string, in, out proto.Message) error {
		if s := in.(interface{ GetSession() uint64 }); s.GetSession() != 0 {
			return op.Repeat(ctx, v.Name, name, in, out)
		}
		return c.executeOnce(key, v, name, in, out)
	}
	return c.forward(send)
}

// elections lists the locks that have a value.
func elections(c *call) error {
	c.params["elections"] = json.RawMessage("true")
	return read(c)
}

// allocate allocates numbers. A retry without an Idempotency-Key allocates new ones.
func allocate(c *call) error {
	if len(c.r.Header.Values(keyHeader)) == 0 && c.params["session"] == nil {
		return read(c)
	}
	return command(c)
}
