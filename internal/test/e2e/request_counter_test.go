//go:build e2e

package e2e

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// publishedVerb matches a request in the NATS protocol. The NATS client writes whole messages.
var publishedVerb = regexp.MustCompile(`(?m)^H?PUB coord\.v1\.` + testenv.Namespace + `\.([^. ]+(?:\.[^. ]+)?)`)

// requestCounter is a NATS dialer that counts its clients' requests by verb. A subscriber cannot
// count them, because no user in a users file may subscribe to requests.
type requestCounter struct {
	profile *testenv.Profile

	mu   sync.Mutex
	sent map[string]int // nil until start
}

// start starts counting.
func (r *requestCounter) start() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sent = map[string]int{}
}

// counts returns the number of requests since start, by verb.
func (r *requestCounter) counts() map[string]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.sent)
}

// SkipTLSHandshake makes the NATS client leave TLS to Dial, so that the counter sees plaintext.
func (r *requestCounter) SkipTLSHandshake() bool { return true }

// Dial is called by the NATS client.
func (r *requestCounter) Dial(network, address string) (net.Conn, error) {
	conn, err := net.DialTimeout(network, address, time.Second)
	if err != nil {
		return nil, err
	}
	config := r.profile.TLSConfig()
	if config == nil {
		return &countedConn{conn, conn, r}, nil
	}
	// The server sends one line, INFO, before the handshake. The NATS client replaces the deadline.
	if err := conn.SetDeadline(time.Now().Add(testenv.Timeout)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	info, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	config.ServerName = r.profile.Host
	secure := tls.Client(conn, config)
	return &countedConn{secure, io.MultiReader(strings.NewReader(info), secure), r}, nil
}

// countedConn is a connection of a requestCounter.
type countedConn struct {
	net.Conn
	in      io.Reader
	counter *requestCounter
}

func (c *countedConn) Read(b []byte) (int, error) { return c.in.Read(b) }

func (c *countedConn) Write(b []byte) (int, error) {
	c.counter.count(b)
	return c.Conn.Write(b)
}

func (r *requestCounter) count(written []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sent == nil {
		return
	}
	for _, match := range publishedVerb.FindAllSubmatch(written, -1) {
		r.sent[string(match[1])]++
	}
}
