package gateway_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// lockScenarios are independent of each other. Each spreads its requests over three nodes.
var lockScenarios = map[string]func(*testing.T, []*nodetest.Node){
	"any node": anyNode, "order": inOrder, "gone": disconnectWhileWaiting, "repeated": sameKey, "retried wait": sameKeyWaits,
	"retried afterwards": sameKeyAfterwards, "only the TTL": onlyTheTTL,
}

// TestLocksOverHTTPOnSingleNode runs the scenarios of TestLocksOverHTTP with one node in all three
// roles.
func TestLocksOverHTTPOnSingleNode(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	var wg sync.WaitGroup
	defer wg.Wait()
	for name, test := range lockScenarios {
		nodetest.Overlap(t, &wg, name, func(t *testing.T) { test(t, []*nodetest.Node{r, r, r}) })
	}
}

// anyNode checks that every node accepts the tokens of every other node.
func anyNode(t *testing.T, nodes []*nodetest.Node) {
	a := nodes[0].Do("POST /locks/orders%2F42?ttl=1h").Want(t, "take", 200, "")
	token := a.Text("token")
	if a.Text("name") != "orders/42" || a.Text("mode") != "EXCLUSIVE" {
		t.Errorf("taken: %v", a)
	}
	index := nodes[0].Do("GET /locks/orders%2F42").Want(t, "look", 200, "").Text("index")
	for _, r := range nodes {
		for _, path := range []string{"/any/locks?prefix=orders", "/any/locks/orders%2F42", "/any/locks/orders%2F42?min_index=" + index} {
			if b := r.Do("GET "+path).Want(t, path, 200, ""); !strings.Contains(b.Body, `"HELD"`) {
				t.Errorf("%s: %s", path, b.Body)
			}
		}
	}
	nodes[1].Do("GET /any/locks/x?min_index=99999999").Want(t, "an index of the future", 400, "BAD_REQUEST")
	if b := nodes[1].Do("POST /locks/orders%2F42").Want(t, "take it again", 423, "LOCKED"); b.Fields["error"].(map[string]any)["details"].(map[string]any)["fence"] != a.Text("fence") {
		t.Errorf("the rejection does not name the holder: %v", b)
	}
	if b := nodes[2].Do("PUT /locks/orders%2F42", tokenHeader, token).Want(t, "renew", 200, ""); b.Text("fence") != a.Text("fence") {
		t.Errorf("renewed: %v, taken: %v", b, a)
	} else if offset, err := time.ParseDuration(b.Text("renew_offset")); err != nil || offset <= 0 {
		t.Errorf("PUT returned %v, want a positive renew_offset", b)
	}
	nodes[1].Do("PUT /locks/another", tokenHeader, token).Want(t, "renew another lock", 409, "NOT_HELD")
	nodes[1].Do("DELETE /locks/another", tokenHeader, token).Want(t, "release another lock", 409, "NOT_HELD")
	for i, r := range nodes {
		r.Do("DELETE /locks/orders%2F42", tokenHeader, token).Want(t, fmt.Sprint("release ", i), 200, "")
	}
	nodes[0].Do("PUT /locks/orders%2F42", tokenHeader, token).Want(t, "renew what was released", 409, "NOT_HELD")
	next := acquire(t, nodes[1], "/locks/orders%2F42?ttl=1h")
	nodes[2].Do("DELETE /locks/orders%2F42", tokenHeader, token) // token of the previous hold
	nodes[2].Do("PUT /locks/orders%2F42", tokenHeader, next).Want(t, "renew after the release of an old one", 200, "")
	nodes[2].Do("DELETE /locks/orders%2F42", tokenHeader, next).Want(t, "release", 200, "")
}

// inOrder checks that waiters are granted the lock in arrival order, and that waits time out.
func inOrder(t *testing.T, nodes []*nodetest.Node) {
	const n = 6
	token := acquire(t, nodes[0], "/locks/order?ttl=1h")
	nodes[1].As().Retry("POST /locks/order?wait=50ms&ttl=1h", "").Want(t, "a short wait", 409, "WAIT_TIMEOUT")
	var mu sync.Mutex
	var order []int
	var wg sync.WaitGroup
	for i := range n {
		waitQueued(nodes[0], "order", i)
		wg.Go(func() {
			r := nodes[i%len(nodes)]
			mine := acquire(t, r, "/locks/order?wait=1h&ttl=1h")
			mu.Lock()
			order = append(order, i)
			mu.Unlock()
			r.Do("DELETE /locks/order", tokenHeader, mine).Want(t, "release", 200, "")
		})
	}
	waitQueued(nodes[0], "order", n)
	nodes[2].Do("DELETE /locks/order", tokenHeader, token).Want(t, "release", 200, "")
	wg.Wait()
	if len(order) != n || !slices.IsSorted(order) {
		t.Errorf("granted in the order %v", order)
	}
}

// disconnectWhileWaiting checks that a disconnected waiter leaves the queue and keeps no hold, even
// if it was next in line.
func disconnectWhileWaiting(t *testing.T, nodes []*nodetest.Node) {
	for i := range 12 {
		r := nodes[i%len(nodes)]
		token := acquire(t, r, "/locks/gone?ttl=1h")
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		conn, err := net.Dial("tcp", r.Config().HTTPListen)
		check(err)
		t.Cleanup(func() { conn.Close() })
		check(conn.SetDeadline(time.Now().Add(testenv.Timeout)))
		check(r.As().NewRequest(t.Context(), "POST /locks/gone?ttl=1h&wait=1h", nil).Write(conn))
		waitQueued(r, "gone", 1)
		// The node sees EOF, but the response can still be read.
		check(conn.(*net.TCPConn).CloseWrite())
		if i%2 == 0 {
			waitQueued(r, "gone", 0)
		}
		r.Do("DELETE /locks/gone", tokenHeader, token).Want(t, "release", 200, "")
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		check(err)
		var got struct{ Token string }
		check(json.NewDecoder(resp.Body).Decode(&got))
		resp.Body.Close()
		if got.Token != "" { // granted before the node saw EOF
			r.Do("DELETE /locks/gone", tokenHeader, got.Token).Want(t, "release what was granted", 200, "")
		}
		waitFree(r, "gone")
	}
}

// sameKey checks that requests with the same key share one hold, on any node.
func sameKey(t *testing.T, nodes []*nodetest.Node) {
	const n = 9
	answers := make(chan nodetest.Response, n)
	for i := range n {
		go func() { answers <- nodes[i%len(nodes)].Do("POST /locks/key?ttl=1h", keyHeader, "order 42") }()
	}
	first := (<-answers).Want(t, "take", 200, "")
	for range n - 1 {
		if a := (<-answers).Want(t, "repeat", 200, ""); a.Text("token") != first.Text("token") || a.Text("fence") != first.Text("fence") {
			t.Errorf("retry: %v, first: %v", a, first)
		}
	}
	other := nodes[1].Do("POST /locks/key?ttl=2h", keyHeader, "order 42").Want(t, "another TTL with the key", 409, "REQUEST_REUSED")
	if !strings.Contains(other.Text("message"), keyHeader) {
		t.Errorf("a reused key was rejected with %q", other.Text("message"))
	}
	nodes[2].Do("POST /locks/key2?ttl=1h", keyHeader, "order 42").Want(t, "another lock with the key", 409, "REQUEST_REUSED")
	nodes[0].Do("POST /locks/key?ttl=1h", keyHeader, "order 43").Want(t, "another key", 423, "LOCKED")
	nodes[0].Do("DELETE /locks/key", tokenHeader, first.Text("token")).Want(t, "release", 200, "")
}

// sameKeyWaits checks that a caller that reconnects keeps its place in the queue, and that a
// granted request keeps the lock regardless of what happens to the interrupted one.
func sameKeyWaits(t *testing.T, nodes []*nodetest.Node) {
	type answer struct {
		key string
		nodetest.Response
	}
	for i := range 4 {
		token := acquire(t, nodes[0], "/locks/back?ttl=1h")
		answers := make(chan answer, 2)
		ask := func(r *nodetest.Node, key string) {
			answers <- answer{key, r.Do("POST /locks/back?ttl=1h&wait=1h&keep_place", keyHeader, fmt.Sprint(key, " ", i))}
		}
		ctx, cancel := context.WithCancel(t.Context())
		broken := make(chan error, 1)
		go func() {
			_, err := nodes[1].As().Try(ctx, "POST /locks/back?ttl=1h&wait=1h&keep_place", "", keyHeader, fmt.Sprint("first ", i))
			broken <- err
		}()
		waitQueued(nodes[0], "back", 1)
		go ask(nodes[2], "first")
		go ask(nodes[0], "second")
		waitQueued(nodes[0], "back", 2)
		cancel()
		<-broken
		nodes[0].Do("DELETE /locks/back", tokenHeader, token).Want(t, "release", 200, "")
		for _, want := range []string{"first", "second"} {
			a := <-answers
			if a.Want(t, "a wait", 200, ""); a.key != want {
				t.Errorf("the %s one is served, not the %s", a.key, want)
			}
			for range 3 { // while the node cleans up the interrupted request
				if now := nodes[0].Do("PUT /locks/back", tokenHeader, a.Text("token")); now.Text("fence") != a.Text("fence") {
					t.Errorf("a granted hold was lost: %v", now)
				}
			}
			nodes[0].Do("DELETE /locks/back", tokenHeader, a.Text("token")).Want(t, "release", 200, "")
		}
	}
}

// sameKeyAfterwards checks that a retry after the release gets the original response. A late retry
// must not acquire the lock again.
func sameKeyAfterwards(t *testing.T, nodes []*nodetest.Node) {
	const what = "POST /locks/after?ttl=1h"
	first := nodes[0].Do(what, keyHeader, "after").Want(t, "take", 200, "")
	nodes[1].Do("DELETE /locks/after", tokenHeader, first.Text("token")).Want(t, "release", 200, "")
	again := nodes[2].Do(what, keyHeader, "after").Want(t, "repeat", 200, "")
	if again.Text("token") != first.Text("token") || again.Text("fence") != first.Text("fence") || again.Text("expires_in") != "0.000s" {
		t.Errorf("retry after release: %v, first: %v", again, first)
	}
	waitFree(nodes[0], "after")
}

// onlyTheTTL checks that a hold expires if it is not renewed.
func onlyTheTTL(t *testing.T, nodes []*nodetest.Node) {
	token := acquire(t, nodes[0], "/locks/ttl?ttl=1s")
	waitFree(nodes[1], "ttl")
	nodes[2].Do("PUT /locks/ttl", tokenHeader, token).Want(t, "renew what ended", 409, "NOT_HELD")
	nodes[2].Do("DELETE /locks/ttl", tokenHeader, token).Want(t, "release what ended", 409, "NOT_HELD")
}
