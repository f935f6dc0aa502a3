package callopt

import (
	"context"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/version"
)

func TestWithInheritsOptionsAndPreservesParent(t *testing.T) {
	t.Parallel()
	parent := With(t.Context(), func(o *Options) { o.Upkeep = true })
	parent = With(parent, func(o *Options) { o.Grace = time.Second })
	child := With(context.WithoutCancel(parent), func(o *Options) { o.SnapshotFormat = 0 })
	for name, test := range map[string]struct{ got, want Options }{
		"plain context": {Of(t.Context()), Options{SnapshotFormat: version.CurrentSnapshot}},
		"parent":        {Of(parent), Options{Upkeep: true, Grace: time.Second, SnapshotFormat: version.CurrentSnapshot}},
		"child":         {Of(child), Options{Upkeep: true, Grace: time.Second}},
	} {
		if diff := cmp.Diff(test.want, test.got); diff != "" {
			t.Errorf("Of returned other options for the %s (-want +got):\n%s", name, diff)
		}
	}
}

func TestWithKeepsOtherValues(t *testing.T) {
	t.Parallel()
	type otherKey struct{}
	ctx := With(context.WithValue(t.Context(), otherKey{}, 7), func(*Options) {})
	if got := ctx.Value(otherKey{}); got != 7 {
		t.Errorf("Value returned %v, want the parent's 7", got)
	}
}

func TestInitAndOfDoNotAllocate(t *testing.T) {
	parent := With(t.Context(), func(o *Options) { o.Upkeep = true })
	storage := new(Context)
	relay := new(retry.Relay)
	var got Options
	allocations := testing.AllocsPerRun(10, func() {
		got = Of(storage.Init(parent, func(o *Options) { o.Relay = relay }))
	})
	if allocations != 0 {
		t.Errorf("Init and Of made %v allocations, want 0", allocations)
	}
	if got.Relay != relay || !got.Upkeep {
		t.Errorf("Of returned %+v, want the relay and the parent's Upkeep", got)
	}
}
