package client

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// maxDials limits the concurrent Connect calls of a process for one cluster. A call stops
	// counting after dialSlot, so that a call with a long timeout does not block the others. A short
	// slot would lift the limit during an overload, when every call is slow.
	maxDials, dialSlot = 32, longestDial
	// maxOverdue is the number of overdue renewals at which Connect waits. A process with fewer
	// clients is never affected.
	maxOverdue = 16
	// overloadCooldown is how long Connect still waits after the renewals have caught up. A new
	// session adds its first renewal only seconds later, so an immediate restart would overshoot
	// again.
	overloadCooldown = 2 * time.Second
	// For slowStartPeriod after an overload, new connections are slowStartSpacing apart. At full
	// speed, thousands would be open before their renewals show the next overload.
	slowStartPeriod, slowStartSpacing = 30 * time.Second, 10 * time.Millisecond
	// longestLimiterBackoff is the maximum interval at which a waiting call polls the limiter.
	longestLimiterBackoff = time.Second
	// fewClients is the number of clients up to which a limiter's clients share no goroutine
	// or channel, which keeps them usable in synctest bubbles.
	fewClients = 64
	// A client pings its server every pingInterval. In a process with thousands of clients, the
	// pings would cost half as much CPU as the renewals, which detect a failed server sooner. Each
	// client therefore adds pingSpacing to the interval of later ones, up to longestPingInterval.
	pingInterval, pingSpacing, longestPingInterval = 5 * time.Second, 5 * time.Millisecond, 30 * time.Second
)

// connectLimiter gives the renewals of a process priority over its new connections to the same
// cluster. A connection costs both sides many times as much CPU as a renewal, and neither the Go
// scheduler nor the NATS server can prioritize one over the other.
//
// Waiting calls poll, because the clients of a limiter may run in different synctest bubbles,
// which cannot share a channel.
type connectLimiter struct {
	key     string
	users   atomic.Int64 // changed under limiters.mu
	dials   atomic.Int64
	overdue atomic.Int64 // pending renewals with a failed attempt
	failing atomic.Int64 // clients that are retrying a request

	overloadedAt atomic.Int64 // when maxOverdue renewals were last overdue, in Unix nanoseconds
	enteredAt    atomic.Int64 // the last new connection, in Unix nanoseconds
	respondedAt  sync.Map     // server URL to *atomic.Int64: the last response, in Unix nanoseconds

	detector   sharedDetector
	reconnects reconnectQueue
}

var limiters = struct {
	mu    sync.Mutex
	byURL map[string]*connectLimiter
}{byURL: make(map[string]*connectLimiter)}

// limiterKey identifies a cluster before the connection exists. Clusters that share NATS servers
// differ in their subject prefix or in their account, which the user determines.
func limiterKey(url string, cfg config) string {
	o := resolveOptions(cfg.nats)
	user := o.User + o.Nkey
	if o.UserJWT != nil {
		user, _ = o.UserJWT() // the connection attempt reports the error
	}
	return strings.TrimSpace(url + " " + cfg.prefix + " " + user)
}

// acquireLimiter returns the limiter for a key from limiterKey. The caller must call release.
func acquireLimiter(key string) *connectLimiter {
	limiters.mu.Lock()
	defer limiters.mu.Unlock()
	l := limiters.byURL[key]
	if l == nil {
		l = &connectLimiter{key: key}
		limiters.byURL[key] = l
	}
	l.users.Add(1)
	return l
}

// release drops a reference. A client on the caller's connection has a nil limiter.
func (l *connectLimiter) release() {
	if l == nil {
		return
	}
	limiters.mu.Lock()
	defer limiters.mu.Unlock()
	if l.users.Add(-1) == 0 {
		delete(limiters.byURL, l.key)
	}
}

// hasManyClients reports whether more than fewClients clients share the limiter.
func (l *connectLimiter) hasManyClients() bool { return l != nil && l.users.Load() > fewClients }

// pingInterval returns the ping interval for a new client.
func (l *connectLimiter) pingInterval() time.Duration {
	return min(max(pingInterval, time.Duration(l.users.Load())*pingSpacing), longestPingInterval)
}

// addFailing counts a request that is being retried. Each client counts once at its limiter.
func (cn *conn) addFailing(n int64) {
	if now := cn.failing.Add(n); cn.limiter != nil && (now == 0 || now == n) {
		cn.limiter.failing.Add(n)
	}
}

// failingClients returns the number of clients that are retrying a request.
func (l *connectLimiter) failingClients() int {
	if l == nil {
		return 0
	}
	return int(l.failing.Load())
}

func (l *connectLimiter) addOverdue(n int64) {
	if l != nil && l.overdue.Add(n) >= maxOverdue {
		l.overloadedAt.Store(time.Now().UnixNano())
	}
}

// within reports whether a recorded time is recent. A clock step makes it obsolete.
func within(at *atomic.Int64, d time.Duration) bool {
	age := time.Since(time.Unix(0, at.Load()))
	return age >= 0 && age < d
}

// enter waits until a new connection is allowed, for the client timeout but at least
// acceptQueueTimeout. The caller must call leave after dialing.
func (l *connectLimiter) enter(ctx context.Context, cfg config) (leave func(), err error) {
	clk := cfg.clock
	if !clock.IsRealTime(clk) { // a virtual clock would not end the wait
		return func() {}, nil
	}
	began := clk.Now().Mono
	for backoff := firstBackoff; !l.tryEnter(); backoff = min(2*backoff, longestLimiterBackoff) {
		if backoff == firstBackoff && resolveOptions(cfg.nats).RetryOnFailedConnect {
			return func() {}, nil
		}
		if ctx.Err() != nil || clk.Now().Mono-began >= max(cfg.timeout, acceptQueueTimeout) {
			err := fmt.Errorf("failed to connect: this process has %d overdue session renewals "+
				"and %d connection attempts in flight; retry later: %w: %w",
				l.overdue.Load(), l.dials.Load(), ErrBusy, ErrNoLeader)
			if ctx.Err() != nil {
				err = chain(err, ctx.Err())
			}
			return nil, err
		}
		clock.Sleep(clk, jitter(backoff), ctx.Done())
	}
	free := sync.OnceFunc(func() { l.dials.Add(-1) })
	slot := clk.AfterFunc(dialSlot, free)
	return func() {
		slot.Stop()
		free()
	}, nil
}

func resolveOptions(options []nats.Option) nats.Options {
	o := nats.GetDefaultOptions()
	for _, apply := range options {
		if apply != nil {
			_ = apply(&o) // the connection attempt reports the error
		}
	}
	return o
}

func (l *connectLimiter) tryEnter() bool {
	for l.overdue.Load() < maxOverdue && !within(&l.overloadedAt, overloadCooldown) && !l.reconnects.backlogged() {
		n := l.dials.Load()
		if n >= maxDials || within(&l.overloadedAt, slowStartPeriod) && within(&l.enteredAt, slowStartSpacing) {
			break
		}
		if l.dials.CompareAndSwap(n, n+1) {
			l.enteredAt.Store(time.Now().UnixNano())
			return true
		}
	}
	return false
}
