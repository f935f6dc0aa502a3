package sim

import (
	"fmt"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	core "github.com/coordd/coordd/internal/protocol/session"
)

const (
	defaultTTL = 15 * time.Second
	// holderCount spreads the holders over the servers and over the renewal interval, so that every
	// failure begins shortly before some renewal.
	holderCount = 10
)

// holder is a client that acquires one lock with the default TTL, and never releases the lock.
type holder struct {
	c    *client
	lock string
	hold *hold // nil until the lock is granted
}

// startHolders creates the holders of a gray run, and returns when all have their locks.
func (w *world) startHolders() {
	w.writeFor(grayRest)
	for i := range holderCount {
		c := &client{w: w, number: len(w.clients) + i + 1, rnd: newStream(w.opt.Seed, "holder", uint64(i)), ttl: defaultTTL, slept: -1, pausedSince: -1}
		c.rate = 1 + w.drift*(2*c.rnd.float()-1)
		c.conn = connectionOf(c)
		c.holder = &holder{c: c, lock: fmt.Sprintf("held/%d", i)}
		w.holders = append(w.holders, c.holder)
		w.seen.locks = append(w.seen.locks, newSeenLock(w.seen, c.holder.lock))
		c.open()
		w.writeFor(core.RenewAfter(defaultTTL, 0) / holderCount)
	}
	w.writeFor(time.Second)
	for _, h := range w.holders {
		if h.c.session == nil {
			w.fail("holder %d has no session in a healthy cluster; %s", h.c.number, w.describe())
		}
		acquire := &replicated.Acquire{Mode: replicated.Exclusive}
		h.c.session.requestTicket("try-lock", replicated.Command{Kind: replicated.KindLockAcquire, Name: h.lock, Body: acquire}, h.lock)
	}
	w.writeFor(2 * time.Second)
	w.checkHolders("the start")
}

// checkHolders checks that each holder still trusts its lock, and that the cluster agrees. Both
// kinds of loss are permanent, so the check also covers the time since the previous one.
func (w *world) checkHolders(after string) {
	for _, h := range w.holders {
		if h.hold == nil || !h.hold.held() {
			w.fail("holder %d does not hold %s after %q; want the lock to stay held; %s", h.c.number, h.lock, after, w.describe())
		}
		if fence := w.seen.holderOf(h.lock); fence != h.hold.Fence {
			w.fail("%s has the fencing token %d after %q; want %d of holder %d", h.lock, fence, after, h.hold.Fence, h.c.number)
		}
	}
}

// renewal returns the state by which a holder paces the retries of x. The other clients retry a
// renewal like any request, and get the zero value.
func (x *exchange) renewal() core.Renewal {
	if x.c.holder == nil {
		return core.Renewal{}
	}
	return x.c.conn.situation(x.renews, x.sent[0].Mono).Renewal
}
