package document

import (
	"strings"
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestUnknownFieldHasReasonAndReleasedText(t *testing.T) {
	for body, prefix := range map[string]string{`{"x":1}`: "unknown field ", "\x70\x01": "unknown field number "} {
		err := Decode([]byte(body), new(coorddv1.StatusRequest))
		if got := err.GetDetails().GetReason(); got != "unknown_field" {
			t.Errorf("Decode(%q): reason %q, want unknown_field", body, got)
		}
		if !strings.HasPrefix(err.GetMessage(), prefix) {
			t.Errorf("Decode(%q): message %q, want prefix %q for released clients", body, err.GetMessage(), prefix)
		}
	}
}
