//go:build integration

package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

// proxy is a TCP proxy that can be frozen to simulate SIGSTOP: connections stay open, but no data
// passes.
type proxy struct {
	ln     net.Listener
	target string

	mu      sync.Mutex
	frozen  bool
	conns   []net.Conn
	closing bool
	wg      sync.WaitGroup
}

func newProxy(t *testing.T, target string) *proxy {
	t.Helper()
	ln, err := net.Listen("tcp", testenv.Addresses(t, 1)[0]) // clients dial it after stop
	check(t, err)
	p := &proxy{ln: ln, target: strings.TrimPrefix(target, "nats://")}
	p.wg.Go(p.accept)
	t.Cleanup(p.stop)
	return p
}

func (p *proxy) url() string { return "nats://" + p.ln.Addr().String() }

func (p *proxy) freeze() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.frozen = true
}

func (p *proxy) stop() {
	p.mu.Lock()
	p.closing = true
	p.ln.Close()
	for _, c := range p.conns {
		c.Close()
	}
	p.mu.Unlock()
	p.wg.Wait()
}

func (p *proxy) keep(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns = append(p.conns, c)
	if p.closing {
		c.Close()
	}
	return !p.frozen && !p.closing
}

func (p *proxy) accept() {
	for {
		c, err := p.ln.Accept()
		if err != nil {
			return
		}
		if !p.keep(c) { // the kernel still accepts connections for a stopped process
			continue
		}
		d, err := net.Dial("tcp", p.target)
		if err != nil {
			c.Close()
			continue
		}
		p.keep(d)
		p.wg.Go(func() { p.copy(c, d) })
		p.wg.Go(func() { p.copy(d, c) })
	}
}

func (p *proxy) copy(to, from net.Conn) {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		p.mu.Lock()
		frozen := p.frozen
		p.mu.Unlock()
		if err == nil && !frozen {
			_, err = to.Write(buf[:n])
		}
		if err == io.EOF {
			to.Close()
		}
		if err != nil {
			return
		}
	}
}

// A stopped NATS server keeps its connections open but never responds. The client must switch
// servers long before the NATS pings time out.
func TestConnectionLeavesStoppedServer(t *testing.T) {
	t.Parallel()
	r := newTCPRig(t)
	p, q := newProxy(t, r.URL()), newProxy(t, r.URL())
	c, err := Connect(t.Context(), p.url()+","+q.url(), WithTimeout(testenv.Timeout), WithTTL(time.Hour), WithNATSOptions(nats.DontRandomize(), nats.IgnoreDiscoveredServers()))
	check(t, err)
	defer c.Close()
	l, err := c.Lock(t.Context(), "x")
	check(t, err)
	p.freeze()
	start := time.Now()
	m, err := c.Lock(t.Context(), "y")
	check(t, err)
	if d := time.Since(start); d > time.Minute {
		t.Errorf("switching servers took %v", d)
	}
	if err := l.Verify(t.Context()); err != nil {
		t.Error(err)
	}
	if m.Fence() != l.Fence()+1 {
		t.Errorf("fence %d after %d", m.Fence(), l.Fence())
	}
	if got := c.conn.nc().ConnectedUrl(); got != q.url() {
		t.Errorf("connected to %s", got)
	}
}

// nats.go holds its lock while a connection attempt hangs. Lease expiry must not wait for that
// lock.
func TestSessionLeaseEndsOnTimeWhileConnectHangs(t *testing.T) {
	t.Parallel()
	r := newTCPRig(t)
	p := newProxy(t, r.URL())
	c, err := Connect(t.Context(), p.url(), WithTTL(3*time.Second), WithTimeout(5*time.Second), WithNATSOptions(nats.Timeout(2*testenv.Timeout), nats.IgnoreDiscoveredServers()))
	check(t, err)
	l, err := c.Lock(t.Context(), "x")
	check(t, err)
	start := time.Now()
	p.freeze()
	<-l.Context().Done()
	if d := time.Since(start); d > testenv.Timeout {
		t.Errorf("the context ended after %v, far beyond the TTL", d)
	}
	p.stop()
	_ = c.Close()
}

func TestConnectErrors(t *testing.T) {
	t.Parallel()
	notExecuted := "nats://" + testenv.Addresses(t, 1)[0]
	start := time.Now()
	if _, err := Connect(t.Context(), notExecuted, WithTimeout(2*time.Second)); !errors.Is(err, ErrNoLeader) || !strings.Contains(err.Error(), notExecuted+": connection refused") {
		t.Errorf("no server: got %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := Connect(ctx, notExecuted); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, ErrNoLeader) {
		t.Errorf("ended context: %v", err)
	}
	// Silent until it gets a request, like an HTTP server.
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer mute.Close()
	if _, err := Connect(t.Context(), mute.Addr().String(), WithTimeout(200*time.Millisecond)); !errors.Is(err, ErrNoLeader) || !strings.Contains(err.Error(), "is the node hung, or is this the wrong port") {
		t.Errorf("non-NATS server: %v", err)
	}
	if d := time.Since(start); d > time.Minute {
		t.Errorf("it took %v", d)
	}
}

// greeter starts a fake NATS server that sends its greeting and responds to the client's PING with
// reply.
func greeter(t *testing.T, reply string) (url string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_, _ = io.WriteString(conn, "INFO {\"server_name\":\"x\",\"max_payload\":1048576}\r\n")
				for lines := bufio.NewScanner(conn); lines.Scan(); {
					if lines.Text() == "PING" {
						_, _ = io.WriteString(conn, reply)
					}
				}
			}()
		}
	}()
	return "nats://" + ln.Addr().String()
}

// The server stalls after its greeting, as it does under a backlog of password checks. The client
// retries until its context expires, and then reports the stall.
func TestConnectRetriesStalledHandshake(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	_, err := Connect(ctx, greeter(t, ""), WithTimeout(time.Second))
	if !errors.Is(err, ErrNoLeader) || !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "timed out waiting for the NATS server to accept the connection") {
		t.Error(err)
	}
}

// One server is down and the other rejects the credentials, so the client must not retry.
func TestConnectReportsEveryServer(t *testing.T) {
	t.Parallel()
	down := "nats://" + testenv.Addresses(t, 1)[0]
	_, err := Connect(t.Context(), greeter(t, "-ERR 'Authorization Violation'\r\n")+","+down, WithTimeout(testenv.Timeout), WithNATSOptions(nats.DontRandomize()))
	if !errors.Is(err, ErrDenied) || !errors.Is(err, nats.ErrAuthorization) || errors.Is(err, ErrNoLeader) || !strings.Contains(err.Error(), down+": connection refused") {
		t.Error(err)
	}
}

func TestCallsWithShortDeadlinesLeaveAFrozenServer(t *testing.T) {
	r := newTCPRig(t)
	first := newProxy(t, r.URL())
	c, err := Connect(t.Context(), first.url()+","+r.URL(), WithTimeout(testenv.Timeout),
		WithNATSOptions(nats.DontRandomize(), nats.PingInterval(time.Hour)))
	check(t, err)
	defer c.Close()
	check(t, c.Ping(t.Context()))
	first.freeze()
	testenv.Eventually(t, "a ping through the other server", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		return c.Ping(ctx) == nil
	})
}
