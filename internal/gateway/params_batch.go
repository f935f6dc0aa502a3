package gateway

import (
	"encoding/json"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// commandsParam is the list of commands in a batch.
const commandsParam = "commands"

// normalizeCommands applies the rules for JSON parameters to the commands in a batch. Doing this in
// the gateway makes the rules apply even with a leader of an older release. Malformed commands stay
// unchanged, and the service reports them.
func (p params) normalizeCommands() error {
	raw := p[commandsParam]
	if raw == nil {
		return nil
	}
	var commands []json.RawMessage
	if json.Unmarshal(raw, &commands) != nil {
		return nil
	}
	for i := range commands {
		var err error
		if commands[i], err = normalizeCommand(commands[i]); err != nil {
			return badRequest("command %d: %v", i, err)
		}
	}
	var err error
	p[commandsParam], err = json.Marshal(commands)
	return err
}

func normalizeCommand(raw json.RawMessage) (json.RawMessage, error) {
	command, err := document.SplitObject(raw)
	if err != nil {
		return raw, nil
	}
	if isNull(command["seq"]) { // older leaders reject null here
		delete(command, "seq")
	}
	var name string
	_ = json.Unmarshal(command["verb"], &name) // the service reports a malformed verb
	v := verb.Lookup(name)
	if body, err := document.SplitObject(command["body"]); err == nil && v != nil {
		if err := params(body).normalizeBody(v.Request.ProtoReflect().Descriptor().Fields()); err != nil {
			return nil, err
		}
		if command["body"], err = json.Marshal(body); err != nil {
			return nil, err
		}
	}
	return json.Marshal(command)
}

// normalizeBody normalizes the body of one command.
func (p params) normalizeBody(fields protoreflect.FieldDescriptors) error {
	for name, value := range p {
		f := fields.ByName(protoreflect.Name(name))
		if f == nil {
			f = fields.ByJSONName(name)
		}
		switch {
		case f == nil:
		case isNull(value):
			delete(p, name)
		default:
			var err error
			if p[name], err = kindOf(f).normalize(name, value); err != nil {
				return err
			}
		}
	}
	if fields.ByName(valueParam) == nil {
		return nil
	}
	return p.textToValue()
}
