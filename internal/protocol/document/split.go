package document

import (
	"bytes"
	"encoding/json"
	"errors"
	"iter"
)

var errNotObject = errors.New("not a JSON object")

// SplitObject splits one JSON object into raw fields, which share its memory. Like protojson, it
// rejects duplicate fields.
func SplitObject(body []byte) (map[string]json.RawMessage, error) {
	if !json.Valid(body) { // releases accept a surplus closing bracket
		var first json.RawMessage
		d := json.NewDecoder(bytes.NewReader(body))
		if err := d.Decode(&first); err != nil {
			return nil, err
		} else if d.More() {
			return nil, errors.New("trailing data after the JSON object")
		}
		body = first
	}
	if body = bytes.TrimSpace(body); !IsJSON(body) {
		return nil, errNotObject
	}
	fields := make(map[string]json.RawMessage)
	for key, value := range Members(body) {
		if fields[key] != nil {
			return nil, errors.New("field " + Quote(key) + " appears twice")
		}
		fields[key] = value
	}
	return fields, nil
}

// Members yields the fields of a valid JSON object, or the elements of a valid array with empty keys.
// It needs a fraction of the CPU time of a json.Decoder.
func Members(valid []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		key, start, depth := "", 1, 0
		for i := 1; i < len(valid); i++ {
			switch c := valid[i]; {
			case c == '"':
				for i++; valid[i] != '"'; i++ {
					if valid[i] == '\\' {
						i++
					}
				}
			case c == '{' || c == '[':
				depth++
			case depth > 0 && (c == '}' || c == ']'):
				depth--
			case depth == 0 && c == ':':
				key, start = Text(bytes.TrimSpace(valid[start:i])), i+1
			case depth == 0 && (c == ',' || c == '}' || c == ']'):
				if value := bytes.TrimSpace(valid[start:i:i]); len(value) > 0 && !yield(key, value) {
					return
				}
				start = i + 1
			}
		}
	}
}

// Text decodes a valid JSON string.
func Text(valid []byte) string {
	if bytes.IndexByte(valid, '\\') < 0 {
		return string(valid[1 : len(valid)-1])
	}
	var text string
	_ = json.Unmarshal(valid, &text) // cannot fail
	return text
}
