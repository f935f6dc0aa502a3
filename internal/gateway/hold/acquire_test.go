package hold

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestCopyTakeCopiesEveryField(t *testing.T) {
	t.Parallel()
	samples := map[protoreflect.Kind]any{protoreflect.StringKind: "x", protoreflect.BytesKind: []byte("x"),
		protoreflect.Int64Kind: int64(1), protoreflect.Uint64Kind: uint64(1), protoreflect.BoolKind: true,
		protoreflect.Fixed64Kind: uint64(1), protoreflect.EnumKind: protoreflect.EnumNumber(1)}
	m := &coorddv1.LockTakeRequest{Metadata: map[string]string{"a": "b"}}
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); f.Message() != nil {
			m.ProtoReflect().Mutable(f)
		} else {
			m.ProtoReflect().Set(f, protoreflect.ValueOf(samples[f.Kind()]))
		}
	}
	copied := copyTake(m)
	if !proto.Equal(copied, m) {
		t.Errorf("got %v, want %v", copied, m)
	}
	if copied.Metadata["a"] = "changed"; m.Metadata["a"] != "b" {
		t.Error("the copy shares its metadata with the original")
	}
}
