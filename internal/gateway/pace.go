package gateway

import (
	"context"
	"runtime"
)

const (
	// crowd is the number of requests in flight above which new ones are paced.
	crowd = 96
	// fewRequests is the number of a tenant's requests that are not paced even in a crowd.
	fewRequests = 16
)

// queueOf returns the key of a tenant's requests in a budget. Renewals wait behind no other work.
func (r *route) queueOf(tenant string) string {
	if r.renewsOrReleases() {
		return "*renewals of " + tenant
	}
	return tenant
}

// joinCrowd paces a request on a busy node, if its tenant is a cause of the load.
func (c *call) joinCrowd() {
	tenant := c.route.queueOf(c.tenant)
	c.place.tenant = tenant
	c.g.crowd.resize(&c.place, 1)
	if c.g.crowd.used(tenant) > fewRequests {
		c.pace(c.ctx, tenant)
	}
}

// pace lets only a few of a tenant's goroutines through in each round of the scheduler, so that a
// burst queues here, and not in front of the other tenants' goroutines.
func (c *call) pace(ctx context.Context, tenant string) {
	turn, _ := c.g.paced.acquire(ctx, tenant, 1, pollInterval) // continues after a timeout too
	runtime.Gosched()
	c.g.paced.resize(&turn, 0)
}
