package fair

// Pool counts how much of a capacity each tenant uses. The zero value has no capacity.
//
// A tenant within its share is admitted to a full pool, which is then overdrawn. A pool whose
// contents drain by themselves needs nothing more. The owner of any other pool calls Overdrawn, and
// evicts from the tenant that it returns.
type Pool struct {
	Capacity int

	total   int
	index   map[string]int // positions in tenants
	tenants []usage        // those that use something
}

type usage struct {
	tenant string
	used   int
}

// Total returns the usage of all tenants.
func (p *Pool) Total() int { return p.total }

// Used returns the usage of one tenant.
func (p *Pool) Used(tenant string) int {
	if i, ok := p.index[tenant]; ok {
		return p.tenants[i].used
	}
	return 0
}

// Share returns the capacity divided by the number of tenants that use the pool, including tenant.
func (p *Pool) Share(tenant string) int {
	if p.Used(tenant) > 0 {
		return p.Capacity / len(p.tenants)
	}
	return p.Capacity / (len(p.tenants) + 1)
}

// Admits reports whether a tenant may add amount: the pool has room, or the tenant stays within its
// share.
func (p *Pool) Admits(tenant string, amount int) bool {
	return p.total+amount <= p.Capacity || p.Used(tenant)+amount <= p.Share(tenant)
}

// Add changes a tenant's usage. A negative amount returns what the tenant has added.
func (p *Pool) Add(tenant string, amount int) {
	i, ok := p.index[tenant]
	if !ok {
		if p.index == nil {
			p.index = make(map[string]int)
		}
		i = len(p.tenants)
		p.index[tenant] = i
		p.tenants = append(p.tenants, usage{tenant: tenant})
	}
	p.total += amount
	p.tenants[i].used += amount
	if p.tenants[i].used != 0 {
		return
	}
	last := len(p.tenants) - 1
	p.tenants[i] = p.tenants[last]
	p.index[p.tenants[i].tenant] = i
	p.tenants[last] = usage{}
	p.tenants = p.tenants[:last]
	delete(p.index, tenant)
}

// Overdrawn reports whether the usage exceeds the capacity, and then returns the tenant that uses
// the most. That tenant is above its share.
func (p *Pool) Overdrawn() (largest string, overdrawn bool) {
	if p.total <= p.Capacity {
		return "", false
	}
	var most usage
	for _, u := range p.tenants {
		if u.used > most.used {
			most = u
		}
	}
	return most.tenant, true
}
