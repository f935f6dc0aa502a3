//go:build integration

package daemon

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestLocksByHTTP acquires, renews and releases locks, each time at another node, and while the
// leader changes.
func TestLocksByHTTP(t *testing.T) {
	t.Parallel()
	nodes := runAll(t, staticConfigs(t, 3))
	leaderOf(nodes)
	t.Run("group", func(t *testing.T) {
		for name, test := range lockScenarios {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t, nodes)
			})
		}
		t.Run("no early expiry", func(t *testing.T) {
			t.Parallel()
			start := time.Now()
			take(t, nodes[0], "/locks/early?ttl=2s")
			free(nodes[1], "early")
			if took := time.Since(start); took < 2*time.Second {
				t.Errorf("a hold of 2s ended after %v", took)
			}
		})
	})
	t.Run("change of leader", func(t *testing.T) { changeOfLeader(t, nodes, leaderOf(nodes)) })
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
	(<-moved).want(t, "a wait that keeps its place at a node that stops", 504, "TIMEOUT")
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
	// Until a leader steps down it accepts commands, whose outcome is then unknown.
	testenv.Eventually(t, "no leader", func() bool {
		code, _ := r.get("/readyz")
		return code == 503 && r.d.node.Status().Leader == 0 && !r.d.svc.Serving()
	})
	// The bound is that of the default timeout, which the harness has raised.
	r.d.api.Load().Close()
	r.d.apiTimeout = 0
	testenv.Must(t, r.d.startAPI())
	const soon = 15 * time.Second
	var wg sync.WaitGroup
	for _, what := range []string{"GET /locks/kept", "POST /locks/new", "POST /ids", "GET /members"} {
		wg.Go(func() {
			start := time.Now()
			a := r.as().once(what, "").want(t, what+" without a leader", 503, "NOT_LEADER")
			if took := time.Since(start); took > soon || a.header.Get("Retry-After") == "" {
				t.Errorf("%s without a leader: %v after %v", what, a, took)
			}
		})
	}
	wg.Wait()
	testenv.Eventually(t, "a rejection before anything is sent", func() bool {
		return strings.Contains(r.as().once("POST /ids", "").body, "has no quorum")
	})
	testenv.Eventually(t, "it to know that it is cut off", r.d.svc.CutOff)
	if a := r.as().once("GET /any/locks/kept", "").want(t, "a read at any node", 503, "NOT_LEADER"); !strings.Contains(a.body, "cut off from the others") {
		t.Errorf("it waited for a leader: %v", a)
	}
	if a := r.ask("GET /stale/locks?prefix=key").want(t, "a stale look", 200, ""); !strings.Contains(a.body, `"keyed"`) {
		t.Errorf("what the node has: %v", a)
	}
	r.ask("GET /status").want(t, "the status without a leader", 200, "")
}

// TestStreamsGoOn checks that a stream resumes at another node and delivers each transition once.
func TestStreamsGoOn(t *testing.T) {
	t.Parallel()
	nodes := runAll(t, staticConfigs(t, 3))
	leaderOf(nodes)
	one, all := &reader{path: "/locks/e1/events"}, &reader{path: "/events?prefix=e"}
	streams := []*reader{one, all}
	follow := func(r *running) (ended chan error) {
		ended = make(chan error, len(streams))
		for _, s := range streams {
			began := make(chan struct{})
			go func() { ended <- s.read(r, began) }()
			<-began
		}
		return ended
	}
	change := func(r *running, times int) { // two transitions of each
		for range times {
			for _, name := range []string{"e1", "e2", "other"} {
				token := take(t, r, "/locks/"+name+"?ttl=1h")
				r.ask("DELETE /locks/"+name, tokenHeader, token).want(t, "release", 200, "")
			}
		}
	}
	const times = 5
	ended := follow(nodes[0])
	change(nodes[1], times)
	heard := func(n int) func() bool {
		return func() bool { a, _ := one.last(); b, _ := all.last(); return a >= n && b >= 2*n }
	}
	testenv.Eventually(t, "the first events", heard(2*times))
	nodes[0].halt()
	for range streams {
		if err := <-ended; err != nil { // it is ended in order, before the connection is cut
			t.Errorf("a stream of a node that stops ended with %v", err)
		}
	}
	change(nodes[1], times)
	follow(nodes[2])
	testenv.Eventually(t, "what was missed", heard(4*times))
	change(nodes[1], times)
	testenv.Eventually(t, "what comes", heard(6*times))
	for _, s := range streams {
		seen := map[string]int{}
		for _, e := range s.got {
			if seen[e.t.Name]++; e.t.Number != fmt.Sprint(seen[e.t.Name]) || e.id == "" {
				t.Fatalf("%s told %+v as number %d of its lock", s.path, e, seen[e.t.Name])
			}
		}
		if seen["e1"] != 6*times || seen["other"] != 0 || s == all && seen["e2"] != 6*times {
			t.Errorf("%s told %v", s.path, seen)
		}
	}
}

// TestSlowRequests are given up when their bodies don't come, and not when they wait.
func TestSlowRequests(t *testing.T) {
	t.Parallel()
	r := run(t, testConfig(t, "n1"))
	leaderOf([]*running{r})
	if got := r.d.web.ReadTimeout; got <= 0 || got > 10*time.Second {
		t.Errorf("a request may take %v", got)
	}
	server := httptest.NewUnstartedServer(r.d.api.Load())
	server.Config.ReadTimeout = 2 * time.Second // in place of the node's own, which is long
	server.Start()
	defer server.Close()
	ask := func(path string, length int) *http.Response {
		conn, err := net.Dial("tcp", server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(testenv.Timeout))
		if _, err := fmt.Fprintf(conn, "POST /api/v1/locks/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n{", path, length); err != nil {
			t.Fatal(err)
		}
		if length == 2 {
			_, _ = conn.Write([]byte("}")) // the answer tells
		}
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatalf("%s: no answer: %v", path, err)
		}
		resp.Body.Close()
		return resp
	}
	if resp := ask("slow", 20); resp.StatusCode != 400 || !resp.Close {
		t.Errorf("%s, closed: %v", resp.Status, resp.Close)
	}
	take(t, r, "/locks/long?ttl=4s")
	if resp := ask("long?wait=1h", 2); resp.StatusCode != 200 {
		t.Errorf("a wait for longer than a request may take to come: %s", resp.Status)
	}
}

// TestThousandsWait at one node, which keeps responding quickly to other requests. The test is not
// parallel: its load would starve the clusters of other tests.
func TestThousandsWait(t *testing.T) {
	const waits, quick = 2000, 2 * time.Second
	withWaits(t, waits, func(r *running) {
		for _, path := range pagesBesideWaits {
			testenv.Must(t, testenv.Poll(fmt.Sprintf("a quick %s beside %d waits", path, waits), func() error {
				start := time.Now()
				code, body := r.get(path)
				if took := time.Since(start); code != 200 || took > quick {
					return fmt.Errorf("%d %.200s after %v", code, body, took)
				}
				return nil
			}))
		}
	})
}
