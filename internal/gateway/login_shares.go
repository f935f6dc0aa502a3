package gateway

import "strings"

// chargeLogin moves the request's login from the unverified tenant to its own. At twice maxLogins,
// the largest tenant loses its newest login.
func (c *call) chargeLogin() {
	x := c.x.loginConn
	if c.tenant == unverified || x.charged.Load() || x.charged.Swap(true) {
		return
	}
	tenant := strings.Clone(c.tenant)
	// A login that several namespaces share must not be closed because of one of them.
	if a := c.accessOf(x); c.login.Role == User && len(a.namespaces) > 0 {
		tenant = strings.Join(a.namespaces, ",")
	}
	p := &c.g.callers
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all[x.key] != x {
		return
	}
	p.logins.Add(x.tenant, -1)
	p.logins.Add(tenant, 1)
	x.tenant = tenant
	largest, _ := p.logins.Overdrawn()
	if len(p.all) <= 2*maxLogins {
		return
	}
	var newest *loginConn
	for _, y := range p.all {
		if y.tenant == largest && y.charged.Load() && (newest == nil || y.number > newest.number) {
			newest = y
		}
	}
	if newest != nil {
		// Short requests, such as renewals, finish before the connection closes.
		p.forgetLocked(newest)
		newest.displaced.Store(true)
		newest.onClose.cancelAll(errDisplaced)
	}
}

// makeRoomLocked closes idle connections to make room for a new one, and reports whether it
// succeeded. A tenant within its share keeps its connections.
func (p *callers) makeRoomLocked(forHolder bool) bool {
	for e := p.idle.Front(); e != nil && len(p.all) >= maxLogins; {
		x := e.Value.(*loginConn)
		e = e.Next()
		if x.tenant == unverified || p.logins.Used(x.tenant) >= p.logins.Share(x.tenant) {
			p.forgetLocked(x)
		}
	}
	pending := p.logins.Used(unverified)
	return p.logins.Admits(unverified, 1) || pending == 0 || forHolder && pending < 2*maxLogins
}
