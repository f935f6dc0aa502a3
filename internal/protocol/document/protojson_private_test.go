package document

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestProtojsonErrorsAreRecognized(t *testing.T) {
	t.Parallel()
	err := protojson.Unmarshal([]byte(`{"other":1}`), new(coorddv1.Error))
	if err == nil {
		t.Fatal("Unmarshal returned nil for an unknown field, want an error")
	}
	if name, _ := unknownFieldOf(err); name != "other" {
		t.Errorf("unknownFieldOf(%q) returned %q, want other; update protojson_private.go", err, name)
	}
	if got := withoutLibraryPrefix(err); !strings.HasPrefix(got, "(line 1") {
		t.Errorf("withoutLibraryPrefix returned %q, want the position first; update protojson_private.go", got)
	}
}
