package policy

import (
	"testing"

	"github.com/coordd/coordd/internal/protocol/fenceset"
)

func TestRenewalsListUnlessEveryClientKnowsTheHolds(t *testing.T) {
	const holds, other, none = fenceset.Digest(7), fenceset.Digest(8), fenceset.None
	for _, tc := range []struct {
		name    string
		pending []fenceset.Digest
		actual  fenceset.Digest
		want    bool
	}{
		{"follower", nil, holds, false},
		{"same holds", []fenceset.Digest{holds}, holds, false},
		{"retry", []fenceset.Digest{holds, holds}, holds, false},
		{"other holds", []fenceset.Digest{other}, holds, true},
		{"no header", []fenceset.Digest{none}, holds, true},
		{"missed event", []fenceset.Digest{holds}, none, true},
		{"no header and missed event", []fenceset.Digest{none}, none, true},
		{"earlier request without header", []fenceset.Digest{none, holds}, holds, true},
		{"later request without header", []fenceset.Digest{holds, none}, holds, true},
	} {
		var r Renewals
		for _, known := range tc.pending {
			r.Add(1, known)
		}
		for left := len(tc.pending); ; left-- {
			if got := r.NeedsList(1, tc.actual); got != (tc.want && left > 0) {
				t.Errorf("%s: NeedsList with %d pending keepalives returned %t, want %t", tc.name, left, got, !got)
			}
			if left == 0 {
				break
			}
			r.Remove(1)
		}
		if len(r.bySession) != 0 {
			t.Errorf("%s: Remove left %d sessions, want 0", tc.name, len(r.bySession))
		}
	}
}
