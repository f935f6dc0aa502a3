package gateway

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/coordd/coordd/internal/protocol/document"
)

// respondMessage writes a protobuf message as a JSON response.
func (c *call) respondMessage(m proto.Message) error {
	if !c.turn.Held() {
		if err := c.admitResponse(proto.Size(m)); err != nil {
			return err
		}
	}
	body, err := document.From(m)
	if err != nil {
		return err
	}
	return c.respondEncoded(body, m)
}

// respondEncoded responds with body, the compact JSON of a message of m's type, and adds the
// HTTP-only fields text and cluster.
func (c *call) respondEncoded(body []byte, m proto.Message) error {
	body = withText(body)
	if needsCluster(m.ProtoReflect().Descriptor()) {
		id := c.g.cfg.Cluster()
		body = withCluster(body, id)
	}
	c.endTurn()
	c.retainBytes(len(body))
	c.wrote = true
	writeJSON(c.w, http.StatusOK, body)
	return nil
}

// needsCluster reports whether a response contains an index but no cluster ID.
func needsCluster(d protoreflect.MessageDescriptor) bool {
	return d.Fields().ByName("index") != nil && d.Fields().ByName(clusterParam) == nil
}

// withCluster appends the hexadecimal cluster ID, if known, to a non-empty JSON object.
func withCluster(body []byte, id string) []byte {
	open, ok := bytes.CutSuffix(body, []byte("}"))
	if !ok || id == "" {
		return body
	}
	return append(append(append(open, `,"`+clusterParam+`":"`...), id...), `"}`...)
}

// withText adds a text field after each value field that holds valid UTF-8. body is the compact
// JSON of a message. Quotes inside strings are escaped, so the patterns match only keys.
func withText(body []byte) []byte {
	const valueKey = `,"` + valueParam + `":"`
	var out []byte
	copied := 0
	for at := 0; ; {
		i := bytes.Index(body[at:], []byte(valueKey))
		if i < 0 {
			break
		}
		key := at + i
		at = skipMetadata(body, at, key)
		if at > key {
			continue
		}
		at += len(valueKey)
		encoded, _, closed := bytes.Cut(body[at:], []byte(`"`))
		if !closed {
			break
		}
		at += len(encoded) + 1
		value, err := base64.StdEncoding.AppendDecode(nil, encoded)
		if err != nil || !utf8.Valid(value) {
			continue
		}
		if out == nil {
			out = make([]byte, 0, len(body)+128) // with room for the cluster ID
		}
		out = append(append(out, body[copied:at]...), `,"`+textParam+`":`...)
		out, copied = appendString(out, value), at
	}
	if out == nil {
		return body
	}
	return append(out, body[copied:]...)
}

// appendString appends text as a JSON string.
func appendString(out, text []byte) []byte {
	if !bytes.ContainsFunc(text, mayNeedEscape) {
		return append(append(append(out, '"'), text...), '"')
	}
	quoted, _ := json.Marshal(string(text)) // cannot fail for a string
	return append(out, quoted...)
}

// mayNeedEscape is false for the characters that json.Marshal always copies unchanged.
func mayNeedEscape(r rune) bool {
	return r < ' ' || r > '~' || r == '"' || r == '\\' || r == '<' || r == '>' || r == '&'
}

// skipMetadata advances from at to key, or to the end of the metadata map that contains key.
// Metadata keys are user-defined, so one of them may be "value".
func skipMetadata(body []byte, at, key int) int {
	const start = `"metadata":{`
	if i := bytes.LastIndex(body[at:key], []byte(start)); i >= 0 {
		return max(key, endOfMap(body, at+i+len(start)))
	}
	return key
}

// endOfMap returns the position of the closing brace of a string map. The map's entries start at i.
func endOfMap(body []byte, i int) int {
	for quoted := false; i < len(body); i++ {
		switch c := body[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c == '}' && !quoted:
			return i
		}
	}
	return len(body)
}
