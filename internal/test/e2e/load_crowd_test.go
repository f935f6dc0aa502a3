//go:build load

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

var flagCrowd = flag.String("load.crowd", "", "internal: configuration of a crowd process")

// crowdRetry is the average delay before a crowd's client retries a failed call.
const crowdRetry = 500 * time.Millisecond

type crowdConfig struct {
	Number int
	URLs   string
	HTTP   []string
	TTL    time.Duration
}

// crowdOrder makes a crowd add clients that each acquire one lock and hold it.
type crowdOrder struct {
	Group          string
	HTTP           bool
	Brief          bool // each Go client closes its session again, and stays connected
	Count, Dialers int
}

// crowdReport holds the events since a crowd's previous report.
type crowdReport struct {
	Acquired  map[string]uint64 // fencing token by lock name; 0 for a released lock
	Failures  []string          // lost locks, and errors that are not retryable
	Counts    map[string]int    // retries and log messages by kind
	LeaseLeft time.Duration     // the shortest remaining lease of a Go client
	CPU       time.Duration
}

func newCrowdReport() crowdReport {
	return crowdReport{Acquired: map[string]uint64{}, Counts: map[string]int{}, LeaseLeft: time.Hour}
}

func (r *crowdReport) merge(other *crowdReport) {
	maps.Copy(r.Acquired, other.Acquired)
	r.Failures = append(r.Failures, other.Failures...)
	for kind, n := range other.Counts {
		r.Counts[kind] += n
	}
	r.LeaseLeft = min(r.LeaseLeft, other.LeaseLeft)
	r.CPU += other.CPU
}

// crowd is a process with thousands of clients.
type crowd struct {
	crowdConfig

	mu     sync.Mutex
	report crowdReport
	locks  []*client.Lock
}

// TestCrowdProcess is the entry point of the processes that TestLoadOverload starts. A crowd reads
// orders from stdin and writes reports to file descriptor 3.
func TestCrowdProcess(t *testing.T) {
	if *flagCrowd == "" {
		return
	}
	c := &crowd{report: newCrowdReport()}
	testenv.Must(t, json.Unmarshal([]byte(*flagCrowd), &c.crowdConfig))
	go c.sendReports(os.NewFile(3, "reports"))
	for in := json.NewDecoder(os.Stdin); ; {
		var order crowdOrder
		if in.Decode(&order) != nil {
			return
		}
		hold := c.holdOverNATS
		if order.HTTP {
			hold = c.holdOverHTTP
		} else if order.Brief {
			hold = c.holdBriefly
		}
		var started atomic.Int64
		for range order.Dialers {
			go func() {
				for i := started.Add(1); i <= int64(order.Count); i = started.Add(1) {
					hold(fmt.Sprintf("%s-%d-%d", order.Group, c.Number, i))
				}
			}()
		}
	}
}

func (c *crowd) sendReports(to io.Writer) {
	var used time.Duration
	for range time.Tick(250 * time.Millisecond) {
		c.mu.Lock()
		r, locks := c.report, c.locks
		c.report = newCrowdReport()
		c.mu.Unlock()
		for range min(len(locks), 500) { // a sample, to keep the measurement cheap
			r.LeaseLeft = min(r.LeaseLeft, locks[rand.N(len(locks))].Remaining())
		}
		var usage syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
		r.CPU = time.Duration(usage.Utime.Nano()+usage.Stime.Nano()) - used
		used += r.CPU
		if json.NewEncoder(to).Encode(r) != nil {
			return
		}
	}
}

func (c *crowd) count(kind string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report.Counts[kind]++
}

func (c *crowd) fail(name string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report.Failures = append(c.report.Failures, fmt.Sprintf("%s: %v", name, err))
}

// retry calls f until f succeeds, and reports false if an error is not retryable.
func (c *crowd) retry(name string, f func() error) bool {
	retryable := []error{client.ErrBusy, client.ErrNoLeader, client.ErrTimeout, client.ErrSessionExpired}
attempts:
	for err := f(); err != nil; err = f() {
		for _, kind := range retryable {
			if errors.Is(err, kind) {
				c.count("retry: " + kind.Error())
				time.Sleep(rand.N(2 * crowdRetry))
				continue attempts
			}
		}
		c.fail(name, err)
		return false
	}
	return true
}

// crowdLog counts the clients' log messages.
type crowdLog struct {
	hclog.Logger
	c *crowd
}

func (l crowdLog) Debug(msg string, _ ...any) { l.c.count(msg) }
func (l crowdLog) Info(msg string, _ ...any)  { l.c.count(msg) }
func (l crowdLog) Warn(msg string, _ ...any)  { l.c.count(msg) }

// connect connects a Go client with default settings.
func (c *crowd) connect(name string) (cl *client.Client, ok bool) {
	ok = c.retry(name, func() (err error) {
		cl, err = client.Connect(context.Background(), c.URLs, client.WithTTL(c.TTL), client.WithLogger(crowdLog{hclog.NewNullLogger(), c}))
		return err
	})
	return cl, ok
}

// holdBriefly connects a Go client, acquires a lock in a new session, and closes that session.
func (c *crowd) holdBriefly(name string) {
	ctx := context.Background()
	cl, ok := c.connect(name)
	lock := func() error {
		s, err := cl.NewSession(ctx)
		if err != nil {
			return err
		}
		defer s.Close(ctx)
		_, err = s.Lock(ctx, name)
		return err
	}
	if !ok || !c.retry(name, lock) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report.Acquired[name] = 0
}

// holdOverNATS connects a Go client and acquires a lock.
func (c *crowd) holdOverNATS(name string) {
	cl, ok := c.connect(name)
	var l *client.Lock
	lock := func() (err error) {
		l, err = cl.Lock(context.Background(), name)
		return err
	}
	if !ok || !c.retry(name, lock) {
		return
	}
	context.AfterFunc(l.Context(), func() { c.fail(name, context.Cause(l.Context())) })
	c.mu.Lock()
	defer c.mu.Unlock()
	c.report.Acquired[name], c.locks = l.Fence(), append(c.locks, l)
}

// httpHolder holds one lock over its own HTTP connection.
type httpHolder struct {
	c    *crowd
	http http.Client
	node int
	name string

	Token     string `json:"token"`
	Fence     uint64 `json:"fence,string"`
	ExpiresIn string `json:"expires_in"`
	until     time.Time
}

// holdOverHTTP acquires a lock, and renews it in the background three times per TTL.
func (c *crowd) holdOverHTTP(name string) {
	h := &httpHolder{c: c, name: name, node: rand.N(len(c.HTTP)), http: http.Client{Transport: new(http.Transport), Timeout: c.TTL / 3}}
	if !c.retry(name, func() error { return h.send(http.MethodPost, "?ttl="+c.TTL.String()) }) {
		return
	}
	c.mu.Lock()
	c.report.Acquired[name] = h.Fence
	c.mu.Unlock()
	renew := func() error {
		until := h.until
		err := h.send(http.MethodPut, "")
		if late := time.Since(until); late > 0 {
			return fmt.Errorf("lease expired %v ago; last renewal: %v", late, err)
		}
		return err
	}
	go func() {
		for ok := true; ok; ok = c.retry(name, renew) {
			time.Sleep(time.Until(h.until) - c.TTL/2)
		}
	}()
}

// send sends one request. After a retryable failure, the next request goes to another node.
func (h *httpHolder) send(method, query string) error {
	req, err := http.NewRequest(method, "http://"+h.c.HTTP[h.node]+"/api/v1/locks/"+h.name+query, nil)
	if err != nil {
		return err
	}
	if h.Token == "" {
		req.Header.Set("Idempotency-Key", "overload-test-key-of-"+h.name)
	} else {
		req.Header.Set("Coordd-Token", h.Token)
	}
	sent := time.Now()
	res, err := h.http.Do(req)
	var body []byte
	if err == nil {
		defer res.Body.Close()
		body, err = io.ReadAll(res.Body)
	}
	switch {
	case err != nil || res.StatusCode == http.StatusTooManyRequests || res.StatusCode > http.StatusInternalServerError:
		h.node = (h.node + 1) % len(h.c.HTTP)
		h.http.CloseIdleConnections()
		return fmt.Errorf("%w: %v %s", client.ErrNoLeader, err, body)
	case res.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s %s", method, res.Status, body)
	}
	if err := json.Unmarshal(body, h); err != nil {
		return err
	}
	left, err := time.ParseDuration(h.ExpiresIn)
	h.until = sent.Add(left)
	return err
}
