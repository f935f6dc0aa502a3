package gateway

import (
	"net"
	"net/netip"
	"slices"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

const (
	// An address is blocked after maxFailures distinct failed logins in failurePeriod. A blocked
	// address can still be used by lock holders and by logins that are already active there.
	maxFailures, failurePeriod = 10, time.Minute
	// Per-period limits on failed logins by lock holders at a blocked address: per session, per
	// namespace, and in total. These failures are charged to the address's next period, so that the
	// sustained rate of guesses stays at maxFailures.
	maxSessionFailures, maxNamespaceFailures, maxHolderFailures = 2, 3, maxFailures
	// maxFailingAddresses limits the number of addresses whose failures are tracked.
	maxFailingAddresses = 10_000
)

var errTooManyFailures = func() *rejection {
	e := reject(coorddv1.CodeBusy, "too many failed logins from this address: retry in a minute")
	e.retryAfter = int(failurePeriod / time.Second)
	return e
}()

// loginLimit counts failed logins by address. callers.mu guards it.
type loginLimit map[netip.Addr]*failures

// failures records the failed logins of one address. Read-only methods accept a nil receiver.
type failures struct {
	since  time.Time // start of the period
	count  int       // includes the carry-over from the previous period
	logins []failure // in this period

	verifySem chan struct{} // semaphore, held while a holder's login is verified
}

type failure struct {
	key     loginKey
	holder  *holder   // nil if the request carried no valid session secret
	checked time.Time // when NATS last rejected the login
}

// of returns the recent login failures from an address, or nil.
func (l loginLimit) of(from netip.Addr, now time.Time) *failures {
	f := l[from]
	for f != nil && f.count > 0 && now.Sub(f.since) > failurePeriod {
		f.since = f.since.Add(failurePeriod)
		f.count = max(0, f.count-maxFailures)
		f.logins = nil
	}
	return f
}

// add records a failed login. Each login counts once per period, because a retry is not a new
// guess.
func (l loginLimit) add(from netip.Addr, key loginKey, h *holder, now time.Time) {
	f := l.of(from, now)
	if f == nil {
		if len(l) >= maxFailingAddresses {
			clear(l)
		}
		f = &failures{verifySem: make(chan struct{}, 1)}
		l[from] = f
	}
	if i := slices.IndexFunc(f.logins, func(x failure) bool { return x.key == key }); i >= 0 {
		f.logins[i].checked = now
		return
	}
	f.count++
	if f.count == 1 {
		f.since = now
	}
	f.logins = append(f.logins, failure{key, h, now})
}

// expireRejections clears the cached rejections, so that NATS checks each failed login again. The
// failure counts are kept.
func (l loginLimit) expireRejections() {
	for _, f := range l {
		for i := range f.logins {
			f.logins[i].checked = time.Time{}
		}
	}
}

func (f *failures) total() int {
	if f == nil {
		return 0
	}
	return f.count
}

func (f *failures) blocked() bool { return f.total() >= maxFailures }

func (f *failures) matching(match func(*failure) bool) (n int) {
	if f != nil {
		for i := range f.logins {
			if match(&f.logins[i]) {
				n++
			}
		}
	}
	return n
}

// hasCachedRejection reports whether a cached rejection of the login is still valid.
func (f *failures) hasCachedRejection(key loginKey, now time.Time) bool {
	return f.matching(func(x *failure) bool { return x.key == key && now.Sub(x.checked) < rejectionTTL }) > 0
}

func (f *failures) allowsSession(h *holder) bool {
	return f.matching(func(x *failure) bool { return x.holder != nil && *x.holder == *h }) < maxSessionFailures
}

// allowsHolder reports whether NATS may check a holder's login although the address is blocked.
func (f *failures) allowsHolder(h *holder) bool {
	return f.total() < maxFailures+maxHolderFailures && f.allowsSession(h) &&
		f.matching(func(x *failure) bool { return x.holder != nil && x.holder.ns == h.ns }) < maxNamespaceFailures
}

// wrongToken counts a wrong console token. It returns false if the address is blocked.
func (p *callers) wrongToken(remote, token string) bool {
	from := addressOf(remote)
	key := p.keyOf(Login{Role: Reader, Password: token})
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failures.of(from, now).blocked() {
		return false
	}
	p.failures.add(from, key, nil, now)
	return true
}

// addressOf returns the address that limits apply to. For IPv6 that is the /64 prefix, which is
// typically assigned to one customer.
func addressOf(remote string) netip.Addr {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		return netip.Addr{}
	}
	a, _ := netip.ParseAddr(host)
	a = a.Unmap()
	if a.Is6() {
		if p, err := a.WithZone("").Prefix(64); err == nil {
			return p.Addr()
		}
	}
	return a
}
