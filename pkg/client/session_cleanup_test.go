package client

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestSnowflakeKeepsLeaseWithoutSessionAtQuota(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		c := r.connect(t)
		s := snowflakeOf(t, c, "p", Int53())
		last := burst(t, s, 0, 1)
		r.setQuota(t, &coorddv1.QuotaSetRequest{Sessions: new(uint64)})
		current, err := c.session(t.Context())
		check(t, err)
		check(t, current.Close(t.Context()))

		burst(t, s, last, 120_000)
		check(t, s.Close())
		if acquires := len(r.Seen("worker.acquire")); acquires != 1 {
			t.Errorf("the generator sent %d worker.acquire requests, want 1", acquires)
		}
	})
}
