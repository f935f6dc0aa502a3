package machine

import (
	"strings"
	"testing"
)

func TestQuotaDividesBytesByKind(t *testing.T) {
	t.Parallel()
	r, p := newJobRig(t)
	for _, key := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
		p.completeJob("report", strings.Repeat(key, 500))
	}
	p.mustDo(jobCommand("running", "k"))
	q := r.m.Live().Quota("ns")
	for _, k := range []ByteKind{BytesOfSessions, BytesOfHolds, BytesOfMarks, BytesOfJobs} {
		if q.Bytes[k] <= 0 {
			t.Errorf("Quota returned %d bytes of %s, want more", q.Bytes[k], k)
		}
	}
	for _, k := range []ByteKind{BytesOfWaiters, BytesOfTakes, BytesOfShardGroups, BytesOfSequences, BytesOfLatches} {
		wantEqual(t, "bytes of "+k.String(), q.Bytes[k], 0)
	}
	wantEqual(t, "bytes after a restore", restore(t, save(t, r.m.View())).Live().Quota("ns").Bytes, q.Bytes)
	if text := r.m.largestKindText("ns", ResourceBytes); !strings.Contains(text, "marks") {
		t.Errorf("the QUOTA message ends with %q, want the marks", text)
	}
}
