package dispatch

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// idBytes is the size of the ID at the start of an entry.
const idBytes = 2

// ErrUnknownCommand means that an entry does not start with a registered ID.
var ErrUnknownCommand = errors.New("dispatch: unknown command")

// Codec converts commands of type C to and from bytes. A Codec must be safe for concurrent use.
type Codec[C any] interface {
	// Marshal encodes a command.
	Marshal(command C) ([]byte, error)
	// Unmarshal decodes a command. Unmarshal must be deterministic and must not modify data.
	Unmarshal(data []byte) (C, error)
}

// JSON is a Codec that uses package encoding/json. Unmarshal ignores unknown fields, so an older
// member would ignore a new field: register a new ID instead of adding a field.
type JSON[C any] struct{}

// Marshal implements Codec.
func (JSON[C]) Marshal(command C) ([]byte, error) { return json.Marshal(command) }

// Unmarshal implements Codec.
func (JSON[C]) Unmarshal(data []byte) (command C, err error) {
	err = json.Unmarshal(data, &command)
	return command, err
}

// Dispatcher routes log entries to the handlers of their commands. The zero value has no commands.
// Register all commands before starting the node; the Dispatcher is then safe for concurrent use.
type Dispatcher struct {
	routes map[uint16]route
}

var _ node.StateMachine = (*Dispatcher)(nil)

// route is a registered command without its type parameters.
type route interface {
	decode(payload []byte) (any, error)
	apply(e raft.Entry, payload []byte) (any, error)
}

// Command proposes commands of type C, whose handler returns an R. Obtain a Command from Register.
type Command[C, R any] struct {
	id      uint16
	codec   Codec[C]
	handler func(raft.Entry, C) (R, error)
}

// Register adds a command type to d. The handler runs on every member and follows the rules of
// node.StateMachine: the handler must be deterministic, and an error stops the node. Report an
// invalid command in the result instead.
//
// Register panics if the ID is already registered, or if the codec or the handler is nil.
func Register[C, R any](
	d *Dispatcher, id uint16, codec Codec[C], handler func(raft.Entry, C) (R, error),
) *Command[C, R] {
	switch {
	case codec == nil || handler == nil:
		panic(fmt.Sprintf("dispatch: command ID %d requires a codec and a handler", id))
	case d.routes[id] != nil:
		panic(fmt.Sprintf("dispatch: command ID %d is already registered", id))
	case d.routes == nil:
		d.routes = map[uint16]route{}
	}
	c := &Command[C, R]{id: id, codec: codec, handler: handler}
	d.routes[id] = c
	return c
}

// Apply implements node.StateMachine. Apply returns the handler's result for a command, and ignores
// no-op and configuration entries. The error wraps ErrUnknownCommand if the ID is not registered.
func (d *Dispatcher) Apply(e raft.Entry) (any, error) {
	if e.Kind != raft.EntryCommand {
		return nil, nil
	}
	r, payload, err := d.lookup(e.Data)
	if err != nil {
		return nil, err
	}
	return r.apply(e, payload)
}

// Decode returns the command in an entry's data without calling the handler. Use Decode to log a
// command, or to validate bytes from another process before proposing them.
func (d *Dispatcher) Decode(data []byte) (any, error) {
	r, payload, err := d.lookup(data)
	if err != nil {
		return nil, err
	}
	return r.decode(payload)
}

func (d *Dispatcher) lookup(data []byte) (r route, payload []byte, err error) {
	if len(data) < idBytes {
		return nil, nil, fmt.Errorf("%w: the entry is too short to contain an ID", ErrUnknownCommand)
	}
	id := binary.BigEndian.Uint16(data)
	r = d.routes[id]
	if r == nil {
		return nil, nil, fmt.Errorf("%w: ID %d is not registered; "+
			"run a version of the program that supports the command", ErrUnknownCommand, id)
	}
	return r, data[idBytes:], nil
}

// Encode returns the entry data for a command, for use with Node.Submit. Encode fails if the codec
// cannot decode its own output, because such an entry would stop every member.
func (c *Command[C, R]) Encode(command C) ([]byte, error) {
	payload, err := c.codec.Marshal(command)
	if err != nil {
		return nil, fmt.Errorf("dispatch: failed to encode command ID %d: %w", c.id, err)
	}
	if _, err := c.unmarshal(payload); err != nil {
		return nil, err
	}
	data := binary.BigEndian.AppendUint16(make([]byte, 0, idBytes+len(payload)), c.id)
	return append(data, payload...), nil
}

// Propose replicates a command, and returns the handler's result and the entry's index. The errors
// are those of Encode, which mean that nothing was proposed, and those of Node.Propose.
func (c *Command[C, R]) Propose(ctx context.Context, n *node.Node, command C) (result R, index uint64, err error) {
	return c.replicate(ctx, n.Propose, command)
}

// Forward is like Propose, but works on any member, and returns the errors of Node.Forward.
func (c *Command[C, R]) Forward(ctx context.Context, n *node.Node, command C) (result R, index uint64, err error) {
	return c.replicate(ctx, n.Forward, command)
}

func (c *Command[C, R]) replicate(
	ctx context.Context, propose func(context.Context, []byte) (node.Result, error), command C,
) (result R, index uint64, err error) {
	data, err := c.Encode(command)
	if err != nil {
		return result, 0, err
	}
	applied, err := propose(ctx, data)
	if err != nil {
		return result, applied.Index, err
	}
	result, ok := applied.Value.(R)
	// If R is an interface type, a nil result fails the type assertion.
	if !ok && (applied.Value != nil || any(result) != nil) {
		return result, applied.Index, fmt.Errorf("dispatch: command ID %d was applied, "+
			"but the state machine returned %T instead of the handler's result", c.id, applied.Value)
	}
	return result, applied.Index, nil
}

func (c *Command[C, R]) unmarshal(payload []byte) (C, error) {
	command, err := c.codec.Unmarshal(payload)
	if err != nil {
		err = fmt.Errorf("dispatch: failed to decode command ID %d: %w", c.id, err)
	}
	return command, err
}

func (c *Command[C, R]) decode(payload []byte) (any, error) { return c.unmarshal(payload) }

func (c *Command[C, R]) apply(e raft.Entry, payload []byte) (any, error) {
	command, err := c.unmarshal(payload)
	if err != nil {
		return nil, err
	}
	return c.handler(e, command)
}
