package coorddv1

import (
	"bytes"
	"encoding/json"
)

// ReasonForced is what the reason of a LOST event begins with if an operator took the lock away.
const ReasonForced = "forced"

// OnceMetadata is the entry in a hold's metadata that has the key of the job which is done under it.
const OnceMetadata = "once"

// CapturedBy returns the name of the JetStream stream that a message is from; "": from none. A stream that captures a subject answers
// each request on it, beside whom the request is for.
func CapturedBy(body []byte) string {
	if !bytes.HasPrefix(body, []byte("{")) || !bytes.Contains(body, []byte(`"stream"`)) {
		return ""
	}
	var ack struct {
		Stream string           `json:"stream"`
		Seq    *json.RawMessage `json:"seq"`
	}
	if json.Unmarshal(body, &ack) != nil || ack.Seq == nil {
		return ""
	}
	return ack.Stream
}
