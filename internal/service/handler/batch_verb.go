package handler

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// batch holds the items of a batch request, in order.
type batch struct {
	items []item
	texts int // total number of IDs requested as text

	audited []AuditedItem

	response batchResponse
}

// item is one entry of a batch: an error, a read, or the command at Request.Commands[cmd].
type item struct {
	verb     *verb.Spec
	handler  *handler
	priority admit.Priority
	name     string
	err      *coorddv1.Error
	message  proto.Message // request message, set for reads and for commands with a composed reply
	cmd      int           // -1 for a read or an error
}

func (it *item) isRead() bool { return it.err == nil && it.handler.read != nil }

// needsView reports whether the response needs a view of the state.
func (b *batch) needsView() bool {
	for i := range b.items {
		if it := &b.items[i]; it.isRead() || it.handler != nil && it.handler.needsView {
			return true
		}
	}
	return false
}

// nested is one command of a batch whose body is not yet decoded.
type nested struct {
	seq  uint64
	verb string
	name string
	body []byte
}

// decodeBatch decodes a batch body. In JSON, each command's body is the verb's request as an
// object. In protobuf, each command's raw field is the verb's request encoded as protobuf.
func decodeBatch(body []byte, maxCommands int) (m *coorddv1.BatchRequest, cmds []nested, bad *coorddv1.Error) {
	m = new(coorddv1.BatchRequest)
	if !document.IsJSON(body) {
		if bad := document.Decode(body, m); bad != nil {
			return nil, nil, bad
		}
		if bad := checkBatchSize(len(m.Commands), maxCommands); bad != nil {
			return nil, nil, bad
		}
		for i, c := range m.Commands {
			if document.IsJSON(c.Raw) {
				return nil, nil, BadRequest("command %d: raw must not be JSON in a protobuf batch", i)
			}
			if len(c.ProtoReflect().GetUnknown()) > 0 {
				return nil, nil, verb.WithReason(BadRequest("command %d has an unknown field", i), verb.ReasonUnknownField)
			}
			cmds = append(cmds, nested{seq: c.Seq, verb: c.Verb, name: c.Name, body: c.Raw})
		}
		return m, cmds, nil
	}
	fields, err := document.SplitObject(body)
	if err != nil {
		return nil, nil, BadRequest("invalid JSON body: %s", document.SingleLine(err.Error()))
	}
	var list []json.RawMessage
	if raw, ok := fields["commands"]; ok {
		if err := json.Unmarshal(raw, &list); err != nil {
			return nil, nil, BadRequest("commands must be a list of objects")
		}
	}
	delete(fields, "commands")
	rest, err := json.Marshal(fields)
	if err != nil {
		return nil, nil, BadRequest("invalid JSON body: %s", document.SingleLine(err.Error()))
	}
	if bad := document.Decode(rest, m); bad != nil {
		return nil, nil, bad
	}
	if bad := checkBatchSize(len(list), maxCommands); bad != nil {
		return nil, nil, bad
	}
	for i, raw := range list {
		c, bad := decodeNested(raw)
		if bad != nil {
			bad.Message = "command " + strconv.Itoa(i) + ": " + bad.Message
			return nil, nil, bad
		}
		cmds = append(cmds, c)
	}
	return m, cmds, nil
}

func checkBatchSize(n, limit int) *coorddv1.Error {
	switch {
	case n == 0:
		return BadRequest("batch has no commands")
	case n > limit:
		return Errorf(coorddv1.CodeTooLarge, "batch too large: %d commands (limit %d)", n, limit)
	}
	return nil
}

func decodeNested(raw json.RawMessage) (c nested, bad *coorddv1.Error) {
	fields, err := document.SplitObject(raw)
	if err != nil {
		return c, BadRequest("%s", document.SingleLine(err.Error()))
	}
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		v := fields[key]
		var err error
		switch key {
		case "seq":
			if string(v) != "null" {
				c.seq, err = strconv.ParseUint(string(bytes.Trim(v, `"`)), 10, 64)
			}
		case "verb":
			err = json.Unmarshal(v, &c.verb)
		case "name":
			if !document.ValidUnicode(v) {
				return c, BadRequest("name has invalid UTF-8 or an unpaired surrogate")
			}
			err = json.Unmarshal(v, &c.name)
		case "body":
			c.body = v
		default:
			return c, verb.WithReason(BadRequest("unknown field %s", document.Quote(key)), verb.ReasonUnknownField)
		}
		if err != nil {
			return c, BadRequest("invalid value for %s", key)
		}
	}
	if len(c.body) == 0 || string(c.body) == "null" {
		c.body = []byte("{}")
	}
	if !document.IsJSON(c.body) {
		return c, BadRequest("body must be a JSON object")
	}
	return c, nil
}

// addBatch converts the commands of a batch into items and machine commands. Each command is
// validated individually, so batching cannot be used to bypass validation.
func (r *Request) addBatch(node Node, m *coorddv1.BatchRequest, cmds []nested) *coorddv1.Error {
	if m.Atomic {
		return unsupported("atomic")
	}
	outer := envelopeOf(m)
	if bad := outer.checkCluster(node); bad != nil {
		return bad
	}
	r.batch = &batch{items: make([]item, len(cmds))}
	lowest := admit.Keepalive
	for i := range cmds {
		it := &r.batch.items[i]
		it.cmd = -1
		it.err = r.addItem(node, it, &outer, &cmds[i])
		it.priority = admit.PriorityOf(admit.Traits{Verb: it.verb})
		r.Priority = max(r.Priority, it.priority)
		lowest = min(lowest, it.priority)
	}
	if lowest != admit.Keepalive {
		r.Priority = min(r.Priority, admit.Renewal)
	}
	return nil
}

func (r *Request) addItem(node Node, it *item, outer *envelope, n *nested) *coorddv1.Error {
	v := verb.Lookup(n.verb)
	switch {
	case v == nil || v.Scope != verb.Client || v == verb.Batch || v == verb.TSWindow:
		return BadRequest("unknown verb %s", document.Quote(n.verb))
	case !v.Batchable:
		return BadRequest("%s cannot be batched; send it as a separate request", v.Name)
	case v.Named:
		if bad := CheckName(n.name); bad != nil {
			return bad
		}
	case n.name != "":
		return BadName("%s does not accept a name", v.Name)
	}
	h := handlerOf(v)
	it.verb = v
	it.handler = h
	it.name = n.name
	body := h.newRequest()
	if v.Audit {
		r.batch.audited = append(r.batch.audited, AuditedItem{Verb: v, Name: n.name, Message: body, item: it})
	}
	if bad := document.Decode(n.body, body); bad != nil {
		return bad
	}
	inner := envelopeOf(body)
	e := *outer
	e.seq = n.seq
	if v == verb.SessionKeepalive && outer.session == 0 {
		// In a keepalive batch for multiple sessions, each command carries its own envelope.
		if bad := inner.checkCluster(node); bad != nil {
			return bad
		}
		e = inner
	} else if bad := inner.checkMatches(&e); bad != nil {
		return bad
	}
	if inner.notAfter != 0 {
		e.notAfter = inner.notAfter
	}
	if h.read != nil {
		it.message = body
		return nil
	}
	if e.session == 0 || v == verb.SessionKeepalive {
		e.seq = 0
	}
	cmd, bad := h.command(r.operation(node, v, n.name), body, &e)
	if bad != nil {
		return bad
	}
	if h.compose != nil {
		it.message = body
	}
	if v == verb.IDNext {
		r.batch.texts += int(cmd.Body.(*machine.SeqAlloc).Count)
		if r.batch.texts > verb.MaxIDTexts {
			return tooManyTexts(r.batch.texts)
		}
	}
	it.cmd = len(r.Commands)
	r.add(cmd)
	return nil
}
