//go:build !race

package gateway_test

import (
	"bufio"
	"bytes"
	"math"
	"net"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// rawClient is an HTTP client that does not allocate, so that all allocations are the node's.
type rawClient struct {
	t             *testing.T
	conn          net.Conn
	r             *bufio.Reader
	request, body []byte
}

// do sends a request without a body. The response body is valid until the next call.
func (c *rawClient) do(line string, token []byte) []byte {
	c.request = append(append(c.request[:0], line...), " HTTP/1.1\r\nHost: localhost\r\n"+tokenHeader+": "...)
	c.request = append(append(c.request, token...), "\r\n\r\n"...)
	if _, err := c.conn.Write(c.request); err != nil {
		c.t.Fatal(err)
	}
	ok := bytes.HasPrefix(c.readLine(), []byte("HTTP/1.1 200"))
	for len(bytes.TrimSpace(c.readLine())) > 0 {
	}
	if c.body = append(c.body[:0], c.readLine()...); !ok { // a JSON response is one line
		c.t.Fatalf("%s: %s", line, c.body)
	}
	return c.body
}

func (c *rawClient) readLine() []byte {
	line, err := c.r.ReadSlice('\n')
	if err != nil {
		c.t.Fatal(err)
	}
	return line
}

// The count covers the whole node: net/http, the gateway, NATS, Raft, the log and the state
// machine. With a single client, each command pays for a whole log entry.
func TestAPILockAllocations(t *testing.T) {
	const limit = 195
	r := readyNode(t)
	r.As().Retry("DELETE /locks/x", "", tokenHeader, acquire(t, r, "/locks/x"))
	conn, err := net.Dial("tcp", r.Config().HTTPListen)
	testenv.Must(t, err)
	defer conn.Close()
	c := &rawClient{t: t, conn: conn, r: bufio.NewReader(conn)}
	pair := func() {
		_, token, _ := bytes.Cut(c.do("POST /api/v1/locks/orders?ttl=600s&wait=10s", nil), []byte(`"token":"`))
		token, _, _ = bytes.Cut(token, []byte(`"`))
		c.do("DELETE /api/v1/locks/orders", token)
	}
	// Retries and background work only add allocations, so the minimum holds on a busy machine.
	least := math.Inf(1)
	for range 20 {
		least = min(least, testing.AllocsPerRun(3, pair))
	}
	t.Logf("%v allocations per pair", least)
	if least > limit {
		t.Errorf("acquiring and releasing a lock allocates %v times, want at most %d", least, limit)
	}
}
