package daemon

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
)

const tokenHeader, keyHeader = "Coordd-Token", "Idempotency-Key"

// take takes a lock that is free.
func take(t *testing.T, r *running, what string, header ...string) (token string) {
	t.Helper()
	a := r.as().retry("POST "+what, "", header...).want(t, "take "+what, 200, "")
	if a.text("token") == "" || a.text("fence") == "" || a.text("expires_in") == "" {
		t.Errorf("take %s: %v", what, a)
	}
	return a.text("token")
}

// queued waits until so many wait for a lock.
func queued(r *running, name string, n int) {
	r.t.Helper()
	testenv.Eventually(r.t, fmt.Sprint(n, " in the queue of ", name), func() bool {
		lock, _ := r.ask("GET /locks/" + name).fields["lock"].(map[string]any)
		queue, _ := lock["queue"].([]any)
		return len(queue) == n
	})
}

// free waits until nobody has a lock.
func free(r *running, name string) {
	r.t.Helper()
	testenv.Eventually(r.t, name+" to be free", func() bool {
		lock, _ := r.ask("GET /locks/" + name).fields["lock"].(map[string]any)
		return lock["state"] == "FREE"
	})
}

// lockScenarios are independent of each other. Each spreads its requests over three nodes.
var lockScenarios = map[string]func(*testing.T, []*running){
	"any node": anyNode, "order": inOrder, "gone": goneWhileWaiting, "repeated": sameKey, "repeated wait": sameKeyWaits,
	"repeated afterwards": sameKeyAfterwards, "only the TTL": onlyTheTTL,
}

// TestHTTPLocksOnOneNode runs the scenarios of TestLocksByHTTP with one node in all three roles.
func TestHTTPLocksOnOneNode(t *testing.T) {
	t.Parallel()
	r := run(t, testConfig(t, "n1"))
	leaderOf([]*running{r})
	var wg sync.WaitGroup
	defer wg.Wait()
	for name, test := range lockScenarios {
		overlap(t, &wg, name, func(t *testing.T) { test(t, []*running{r, r, r}) })
	}
}

// anyNode answers for any node's tokens.
func anyNode(t *testing.T, nodes []*running) {
	a := nodes[0].ask("POST /locks/orders%2F42?ttl=1h").want(t, "take", 200, "")
	token := a.text("token")
	if a.text("name") != "orders/42" || a.text("mode") != "EXCLUSIVE" {
		t.Errorf("taken: %v", a)
	}
	index := nodes[0].ask("GET /locks/orders%2F42").want(t, "look", 200, "").text("index")
	for _, r := range nodes {
		for _, path := range []string{"/any/locks?prefix=orders", "/any/locks/orders%2F42", "/any/locks/orders%2F42?min_index=" + index} {
			if b := r.ask("GET "+path).want(t, path, 200, ""); !strings.Contains(b.body, `"HELD"`) {
				t.Errorf("%s: %s", path, b.body)
			}
		}
	}
	nodes[1].ask("GET /any/locks/x?min_index=99999999").want(t, "an index of the future", 400, "BAD_REQUEST")
	if b := nodes[1].ask("POST /locks/orders%2F42").want(t, "take it again", 423, "LOCKED"); b.fields["error"].(map[string]any)["details"].(map[string]any)["fence"] != a.text("fence") {
		t.Errorf("the refusal does not name the holder: %v", b)
	}
	if b := nodes[2].ask("PUT /locks/orders%2F42", tokenHeader, token).want(t, "renew", 200, ""); b.text("fence") != a.text("fence") {
		t.Errorf("renewed: %v, taken: %v", b, a)
	}
	nodes[1].ask("PUT /locks/another", tokenHeader, token).want(t, "renew another lock", 409, "NOT_HELD")
	nodes[1].ask("DELETE /locks/another", tokenHeader, token).want(t, "release another lock", 409, "NOT_HELD")
	for i, r := range nodes {
		r.ask("DELETE /locks/orders%2F42", tokenHeader, token).want(t, fmt.Sprint("release ", i), 200, "")
	}
	nodes[0].ask("PUT /locks/orders%2F42", tokenHeader, token).want(t, "renew what was released", 409, "NOT_HELD")
	next := take(t, nodes[1], "/locks/orders%2F42?ttl=1h")
	nodes[2].ask("DELETE /locks/orders%2F42", tokenHeader, token) // of an old hold
	nodes[2].ask("PUT /locks/orders%2F42", tokenHeader, next).want(t, "renew after the release of an old one", 200, "")
	nodes[2].ask("DELETE /locks/orders%2F42", tokenHeader, next).want(t, "release", 200, "")
}

// inOrder has waits granted in the order in which they came, and end.
func inOrder(t *testing.T, nodes []*running) {
	const n = 6
	token := take(t, nodes[0], "/locks/order?ttl=1h")
	nodes[1].as().retry("POST /locks/order?wait=50ms&ttl=1h", "").want(t, "a short wait", 409, "WAIT_TIMEOUT")
	var mu sync.Mutex
	var order []int
	var wg sync.WaitGroup
	for i := range n {
		queued(nodes[0], "order", i)
		wg.Go(func() {
			r := nodes[i%len(nodes)]
			mine := take(t, r, "/locks/order?wait=1h&ttl=1h")
			mu.Lock()
			order = append(order, i)
			mu.Unlock()
			r.ask("DELETE /locks/order", tokenHeader, mine).want(t, "release", 200, "")
		})
	}
	queued(nodes[0], "order", n)
	nodes[2].ask("DELETE /locks/order", tokenHeader, token).want(t, "release", 200, "")
	wg.Wait()
	if len(order) != n || !slices.IsSorted(order) {
		t.Errorf("granted in the order %v", order)
	}
}

// goneWhileWaiting leaves the queue, and leaves no hold where it was next.
func goneWhileWaiting(t *testing.T, nodes []*running) {
	for i := range 12 {
		r := nodes[i%len(nodes)]
		token := take(t, r, "/locks/gone?ttl=1h")
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		conn, err := net.Dial("tcp", r.d.cfg.HTTPListen)
		check(err)
		t.Cleanup(func() { conn.Close() })
		check(conn.SetDeadline(time.Now().Add(testenv.Timeout)))
		check(r.as().request(t.Context(), "POST /locks/gone?ttl=1h&wait=1h", nil).Write(conn))
		queued(r, "gone", 1)
		check(conn.(*net.TCPConn).CloseWrite()) // to the node it is gone, and what it is told can still be read
		if i%2 == 0 {
			queued(r, "gone", 0)
		}
		r.ask("DELETE /locks/gone", tokenHeader, token).want(t, "release", 200, "")
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		check(err)
		var got struct{ Token string }
		check(json.NewDecoder(resp.Body).Decode(&got))
		resp.Body.Close()
		if got.Token != "" { // the grant was there before the node saw the connection's end
			r.ask("DELETE /locks/gone", tokenHeader, got.Token).want(t, "release what was granted", 200, "")
		}
		free(r, "gone")
	}
}

// sameKey makes one hold of requests with the same key, wherever they come.
func sameKey(t *testing.T, nodes []*running) {
	const n = 9
	answers := make(chan told, n)
	for i := range n {
		go func() { answers <- nodes[i%len(nodes)].ask("POST /locks/key?ttl=1h", keyHeader, "order 42") }()
	}
	first := (<-answers).want(t, "take", 200, "")
	for range n - 1 {
		if a := (<-answers).want(t, "repeat", 200, ""); a.text("token") != first.text("token") || a.text("fence") != first.text("fence") {
			t.Errorf("repeated: %v, first: %v", a, first)
		}
	}
	other := nodes[1].ask("POST /locks/key?ttl=2h", keyHeader, "order 42").want(t, "another TTL with the key", 409, "REQUEST_REUSED")
	if !strings.Contains(other.text("message"), keyHeader) {
		t.Errorf("a key that was used is refused with %q", other.text("message"))
	}
	nodes[2].ask("POST /locks/key2?ttl=1h", keyHeader, "order 42").want(t, "another lock with the key", 409, "REQUEST_REUSED")
	nodes[0].ask("POST /locks/key?ttl=1h", keyHeader, "order 43").want(t, "another key", 423, "LOCKED")
	nodes[0].ask("DELETE /locks/key", tokenHeader, first.text("token")).want(t, "release", 200, "")
}

// sameKeyWaits goes on in the same place of the queue where a caller comes back whose connection broke, and whoever is answered has the
// lock whatever becomes of the other request.
func sameKeyWaits(t *testing.T, nodes []*running) {
	type answer struct {
		key string
		told
	}
	for i := range 4 {
		token := take(t, nodes[0], "/locks/back?ttl=1h")
		answers := make(chan answer, 2)
		ask := func(r *running, key string) {
			answers <- answer{key, r.ask("POST /locks/back?ttl=1h&wait=1h&keep_place", keyHeader, fmt.Sprint(key, " ", i))}
		}
		ctx, cancel := context.WithCancel(t.Context())
		broken := make(chan error, 1)
		go func() {
			_, err := nodes[1].as().try(ctx, "POST /locks/back?ttl=1h&wait=1h&keep_place", "", keyHeader, fmt.Sprint("first ", i))
			broken <- err
		}()
		queued(nodes[0], "back", 1)
		go ask(nodes[2], "first")
		go ask(nodes[0], "second")
		queued(nodes[0], "back", 2)
		cancel()
		<-broken
		nodes[0].ask("DELETE /locks/back", tokenHeader, token).want(t, "release", 200, "")
		for _, want := range []string{"first", "second"} {
			a := <-answers
			if a.want(t, "a wait", 200, ""); a.key != want {
				t.Errorf("the %s one is served, not the %s", a.key, want)
			}
			for range 3 { // while the broken request is seen to be over
				if now := nodes[0].ask("PUT /locks/back", tokenHeader, a.text("token")); now.text("fence") != a.text("fence") {
					t.Errorf("a hold that was granted is gone: %v", now)
				}
			}
			nodes[0].ask("DELETE /locks/back", tokenHeader, a.text("token")).want(t, "release", 200, "")
		}
	}
}

// sameKeyAfterwards answers alike when the hold is over: a late repeat must not take the lock for nobody.
func sameKeyAfterwards(t *testing.T, nodes []*running) {
	const what = "POST /locks/after?ttl=1h"
	first := nodes[0].ask(what, keyHeader, "after").want(t, "take", 200, "")
	nodes[1].ask("DELETE /locks/after", tokenHeader, first.text("token")).want(t, "release", 200, "")
	again := nodes[2].ask(what, keyHeader, "after").want(t, "repeat", 200, "")
	if again.text("token") != first.text("token") || again.text("fence") != first.text("fence") || again.text("expires_in") != "0.000s" {
		t.Errorf("repeated after the end: %v, first: %v", again, first)
	}
	free(nodes[0], "after")
}

// onlyTheTTL ends a hold that nobody renews.
func onlyTheTTL(t *testing.T, nodes []*running) {
	token := take(t, nodes[0], "/locks/ttl?ttl=1s")
	free(nodes[1], "ttl")
	nodes[2].ask("PUT /locks/ttl", tokenHeader, token).want(t, "renew what ended", 409, "NOT_HELD")
	nodes[2].ask("DELETE /locks/ttl", tokenHeader, token).want(t, "release what ended", 409, "NOT_HELD")
}
