package service

import "testing"

// leaseReads enables lease reads, which succeed while the node holds its lease.
func leaseReads(f *fakeNode, c *Config) {
	c.LeaseRead = func(done func(uint64, error)) bool {
		return f.Lease() && f.Inspect(func(index uint64) { done(index, nil) })
	}
}

func TestLeaseReadsSkipOnlyDispensableBarriers(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{}, leaseReads)
	fence := b.request("lock.take.x", `{"ttl":"600s"}`).Str("fence")
	want := func(subject, body string, barrier bool) {
		t.Helper()
		before := b.node.reads.Load()
		if o := b.request(subject, body); o["error"] != nil || (b.node.reads.Load() > before) != barrier {
			t.Errorf("%s %s: got %v after %d barriers, want a barrier: %v", subject, body, o, b.node.reads.Load()-before, barrier)
		}
	}
	plain := []string{"lock.get.x", "any.lock.get.x", "lock.list", "session.list"}
	for _, subject := range plain {
		want(subject, `{}`, false)
	}
	want("lock.get.x", `{"fence":`+fence+`}`, true)
	want("any.lock.get.x", `{"fence":`+fence+`}`, true)
	want("lock.once.x", `{"key":"k"}`, true)
	want("lock.why.x", `{}`, true)
	want("lock.changes", `{}`, true)
	want("batch", `{"commands":[{"verb":"lock.once","name":"x","body":{"key":"k"}}]}`, true)

	b.node.lease.Store(false)
	for _, subject := range plain {
		want(subject, `{}`, true)
	}
}
