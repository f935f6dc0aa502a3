package usage

import (
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var idleDesc = prometheus.NewDesc("coordd_user_idle_seconds",
	"Time since a user of the users file last had a NATS connection or an HTTP request at this node, "+
		"at most the node's uptime. Only a node with --metrics-names exports this metric.", []string{"user"}, nil)

// Users collects how long each user has been idle, so that an operator can remove a login without
// stopping a client. It never overstates that time. A nil *Users records nothing.
type Users struct {
	names   func() []string
	started time.Time

	mu      sync.Mutex
	open    map[string]int // connections and requests by user
	lastUse map[string]time.Time
	conns   map[uint64]string // user by connection ID
}

// NewUsers returns a collector for the users that names lists at each scrape.
func NewUsers(names func() []string) *Users {
	return &Users{names: names, started: time.Now(),
		open: map[string]int{}, lastUse: map[string]time.Time{}, conns: map[uint64]string{}}
}

// Add records the start (1) or the end (-1) of an authenticated request.
func (u *Users) Add(user string, delta int) {
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.open[user] += delta
	u.lastUse[user] = time.Now()
}

// Connected records a NATS login. A reload repeats the logins of connected clients.
func (u *Users) Connected(user string, conn uint64) {
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, known := u.conns[conn]; !known {
		u.conns[conn] = user
		u.open[user]++
	}
}

// Sweep finds the closed connections, which nats-server does not report. Calls must not overlap.
func (u *Users) Sweep(isConnected func(conn uint64) bool) {
	u.mu.Lock()
	closed := maps.Clone(u.conns)
	u.mu.Unlock() // isConnected can wait for a reload, which calls Connected
	maps.DeleteFunc(closed, func(conn uint64, _ string) bool { return isConnected(conn) })
	u.mu.Lock()
	defer u.mu.Unlock()
	for conn, user := range closed {
		delete(u.conns, conn)
		u.open[user]--
		u.lastUse[user] = time.Now()
	}
}

// Describe implements prometheus.Collector.
func (*Users) Describe(ch chan<- *prometheus.Desc) { ch <- idleDesc }

// Collect implements prometheus.Collector.
func (u *Users) Collect(ch chan<- prometheus.Metric) {
	for _, user := range u.names() {
		ch <- prometheus.MustNewConstMetric(idleDesc, prometheus.GaugeValue, u.idle(user).Seconds(), user)
	}
}

func (u *Users) idle(user string) time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.open[user] > 0 {
		return 0
	}
	return min(time.Since(u.started), time.Since(u.lastUse[user]))
}
