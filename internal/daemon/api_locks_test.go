package daemon

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const tokenHeader, keyHeader = "Coordd-Token", "Idempotency-Key"

// take takes a lock that is free.
func take(t *testing.T, r *running, what string, header ...string) (token string) {
	t.Helper()
	var a told
	r.eventually("a leader", func() bool { a = r.ask("POST "+what, header...); return a.status != 503 }) // a busy machine has elections
	a.want(t, "take "+what, 200, "")
	if a.text("token") == "" || a.text("fence") == "" || a.text("expires_in") == "" {
		t.Errorf("take %s: %v", what, a)
	}
	return a.text("token")
}

// queued waits until so many wait for a lock.
func queued(r *running, name string, n int) {
	r.t.Helper()
	r.eventually(fmt.Sprint(n, " in the queue of ", name), func() bool {
		lock, _ := r.ask("GET /locks/" + name).fields["lock"].(map[string]any)
		queue, _ := lock["queue"].([]any)
		return len(queue) == n
	})
}

// free waits until nobody has a lock.
func free(r *running, name string) {
	r.t.Helper()
	r.eventually(name+" to be free", func() bool {
		lock, _ := r.ask("GET /locks/" + name).fields["lock"].(map[string]any)
		return lock["state"] == "FREE"
	})
}

// TestLocksByHTTP takes, renews and releases locks, each time at another node than before, and while the leader changes.
func TestLocksByHTTP(t *testing.T) {
	t.Parallel()
	nodes := runAll(t, staticConfigs(t, 3))
	leader := leaderOf(nodes)
	t.Run("group", func(t *testing.T) {
		for name, test := range map[string]func(*testing.T, []*running){
			"any node": anyNode, "order": inOrder, "gone": goneWhileWaiting, "repeated": sameKey, "repeated wait": sameKeyWaits, "repeated afterwards": sameKeyAfterwards, "only the TTL": onlyTheTTL,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t, nodes)
			})
		}
	})
	t.Run("change of leader", func(t *testing.T) { changeOfLeader(t, nodes, leader) })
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
	next := take(t, nodes[1], "/locks/orders%2F42")
	nodes[2].ask("DELETE /locks/orders%2F42", tokenHeader, token) // of an old hold
	nodes[2].ask("PUT /locks/orders%2F42", tokenHeader, next).want(t, "renew after the release of an old one", 200, "")
	nodes[2].ask("DELETE /locks/orders%2F42", tokenHeader, next).want(t, "release", 200, "")
}

// inOrder has waits granted in the order in which they came, and end.
func inOrder(t *testing.T, nodes []*running) {
	const n = 6
	token := take(t, nodes[0], "/locks/order?ttl=1h")
	nodes[1].ask("POST /locks/order?wait=50ms").want(t, "a short wait", 409, "WAIT_TIMEOUT")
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
		check(conn.SetDeadline(time.Now().Add(waitLimit)))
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
	start := time.Now()
	token := take(t, nodes[0], "/locks/ttl?ttl=2s")
	free(nodes[1], "ttl")
	if took := time.Since(start); took < 2*time.Second {
		t.Errorf("a hold of 2s ended after %v", took)
	}
	nodes[2].ask("PUT /locks/ttl", tokenHeader, token).want(t, "renew what ended", 409, "NOT_HELD")
	nodes[2].ask("DELETE /locks/ttl", tokenHeader, token).want(t, "release what ended", 409, "NOT_HELD")
}

// changeOfLeader keeps holds, keys and waits, when the leader hands over and when it is killed, and the node is gone that answered.
func changeOfLeader(t *testing.T, nodes []*running, leader *running) {
	const kept, keyed = "/locks/kept?ttl=2h", "/locks/keyed?ttl=2h"
	rest := without(nodes, leader)
	first := rest[0].ask("POST "+kept).want(t, "take", 200, "")
	key := rest[0].ask("POST "+keyed, keyHeader, "k").want(t, "take", 200, "")
	check := func(when string, r *running) {
		t.Helper()
		if a := r.ask("PUT /locks/kept", tokenHeader, first.text("token")).want(t, "renew after "+when, 200, ""); a.text("fence") != first.text("fence") {
			t.Errorf("after %s another fence: %v", when, a)
		}
		if a := r.ask("POST "+keyed, keyHeader, "k").want(t, "repeat after "+when, 200, ""); a.text("token") != key.text("token") {
			t.Errorf("after %s another answer: %v", when, a)
		}
	}
	lead := func(r *running) *running {
		r.eventually(r.d.cfg.Name+" to lead", func() bool {
			admin(r, "leader.transfer", fmt.Sprintf(`{"to":%q}`, r.d.cfg.Name))
			return r.d.svc.Serving()
		})
		return r
	}
	lead(rest[0])
	check("a transfer", rest[1])

	wait := func(r *running, key string) <-chan told {
		answer := make(chan told, 1)
		go func() { answer <- r.ask("POST /locks/kept?ttl=1h&wait=1h", keyHeader, key) }()
		return answer
	}
	moved := wait(rest[0], "moved")
	queued(rest[1], "kept", 1)
	waited := wait(rest[1], "stays")
	queued(rest[1], "kept", 2)
	lead(rest[0]).d.fail(errors.New("killed by the test")) // it hands nothing over
	if a := (<-moved).want(t, "a wait at a node that stops", 503, "NOT_LEADER"); a.header.Get("Retry-After") == "" {
		t.Error("it does not say when to try again")
	}
	_ = rest[0].end()
	check("a leader's death", rest[1])
	moved = wait(leader, "moved")
	leader.ask("DELETE /locks/kept", tokenHeader, first.text("token")).want(t, "release", 200, "")
	for _, answer := range []<-chan told{moved, waited} {
		a := (<-answer).want(t, "a wait that outlived two leaders", 200, "")
		leader.ask("DELETE /locks/kept", tokenHeader, a.text("token")).want(t, "release", 200, "")
	}
	leader.halt()
	withoutLeader(t, rest[1])
}

// withoutLeader says so in a few seconds, and shows what the node has.
func withoutLeader(t *testing.T, r *running) {
	t.Helper()
	r.eventually("no leader", func() bool { code, _ := r.get("/readyz"); return code == 503 })
	const soon = 15 * time.Second
	var wg sync.WaitGroup
	for _, what := range []string{"GET /locks/kept", "POST /locks/new", "POST /ids", "GET /members"} {
		wg.Go(func() {
			start := time.Now()
			a := r.ask(what).want(t, what+" without a leader", 503, "NOT_LEADER")
			if took := time.Since(start); took > soon || a.header.Get("Retry-After") == "" {
				t.Errorf("%s without a leader: %v after %v", what, a, took)
			}
		})
	}
	wg.Wait()
	r.eventually("it to know that it is cut off", r.d.svc.CutOff)
	if a := r.ask("GET /any/locks/kept").want(t, "a read at any node", 503, "NOT_LEADER"); !strings.Contains(a.body, "cut off from the others") {
		t.Errorf("it waited for a leader: %v", a)
	}
	if a := r.ask("GET /stale/locks?prefix=key").want(t, "a stale look", 200, ""); !strings.Contains(a.body, `"keyed"`) {
		t.Errorf("what the node has: %v", a)
	}
	r.ask("GET /status").want(t, "the status without a leader", 200, "")
}
