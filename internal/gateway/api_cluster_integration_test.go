//go:build integration

package gateway_test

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
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// TestLocksOverHTTP acquires, renews and releases locks on different nodes, and across leader
// changes.
func TestLocksOverHTTP(t *testing.T) {
	t.Parallel()
	nodes := nodetest.StartAll(t, nodetest.ClusterConfigs(t, 3))
	nodetest.WaitLeader(nodes)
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
			acquire(t, nodes[0], "/locks/early?ttl=2s")
			waitFree(nodes[1], "early")
			if took := time.Since(start); took < 2*time.Second {
				t.Errorf("a hold of 2s ended after %v", took)
			}
		})
	})
	t.Run("change of leader", func(t *testing.T) { changeOfLeader(t, nodes, nodetest.WaitLeader(nodes)) })
}

// changeOfLeader checks that holds, keys and waits survive a leader transfer, a leader crash, and
// the loss of the node that responded.
func changeOfLeader(t *testing.T, nodes []*nodetest.Node, leader *nodetest.Node) {
	const kept, keyed = "/locks/kept?ttl=2h", "/locks/keyed?ttl=2h"
	rest := nodetest.Without(nodes, leader)
	first := rest[0].Do("POST "+kept).Want(t, "take", 200, "")
	key := rest[0].Do("POST "+keyed, keyHeader, "k").Want(t, "take", 200, "")
	check := func(when string, r *nodetest.Node) {
		t.Helper()
		if a := r.Do("PUT /locks/kept", tokenHeader, first.Text("token")).Want(t, "renew after "+when, 200, ""); a.Text("fence") != first.Text("fence") {
			t.Errorf("different fence after %s: %v", when, a)
		}
		if a := r.Do("POST "+keyed, keyHeader, "k").Want(t, "retry after "+when, 200, ""); a.Text("token") != key.Text("token") {
			t.Errorf("different response after %s: %v", when, a)
		}
	}
	nodetest.MakeLeader(rest[0])
	check("a transfer", rest[1])

	wait := func(r *nodetest.Node, key string) <-chan nodetest.Response {
		answer := make(chan nodetest.Response, 1)
		go func() { answer <- r.Do("POST /locks/kept?ttl=1h&wait=1h", keyHeader, key) }()
		return answer
	}
	moved := wait(rest[0], "moved")
	waitQueued(rest[1], "kept", 1)
	waited := wait(rest[1], "stays")
	waitQueued(rest[1], "kept", 2)
	nodetest.MakeLeader(rest[0]).Fail(errors.New("killed by the test")) // no leader transfer
	(<-moved).Want(t, "a wait that keeps its place at a node that stops", 504, "TIMEOUT")
	_ = rest[0].Wait()
	check("a leader's death", rest[1])
	moved = wait(leader, "moved")
	leader.Do("DELETE /locks/kept", tokenHeader, first.Text("token")).Want(t, "release", 200, "")
	for _, answer := range []<-chan nodetest.Response{moved, waited} {
		a := (<-answer).Want(t, "a wait that outlived two leaders", 200, "")
		leader.Do("DELETE /locks/kept", tokenHeader, a.Text("token")).Want(t, "release", 200, "")
	}
	leader.Stop()
	withoutLeader(t, rest[1])
}

// withoutLeader checks that a node without a leader fails within a few seconds and still serves
// stale reads.
func withoutLeader(t *testing.T, r *nodetest.Node) {
	t.Helper()
	nodetest.WaitNoLeader(r)
	r.ExpectPage("/readyz", 503)
	// Restore the default timeout, which the harness has raised.
	r.SetAPITimeout(0)
	testenv.Must(t, r.RestartAPI())
	const soon = 15 * time.Second
	var wg sync.WaitGroup
	for _, what := range []string{"GET /locks/kept", "POST /locks/new", "POST /ids", "GET /members"} {
		wg.Go(func() {
			start := time.Now()
			a := r.As().Once(what, "").Want(t, what+" without a leader", 503, "NOT_LEADER")
			if took := time.Since(start); took > soon || a.Header.Get("Retry-After") == "" {
				t.Errorf("%s without a leader: %v after %v", what, a, took)
			}
		})
	}
	wg.Wait()
	testenv.Eventually(t, "a rejection before anything is sent", func() bool {
		return strings.Contains(r.As().Once("POST /ids", "").Body, "has no quorum")
	})
	testenv.Eventually(t, "the node to detect the partition", r.Service().CutOff)
	if a := r.As().Once("GET /any/locks/kept", "").Want(t, "a read at any node", 503, "NOT_LEADER"); !strings.Contains(a.Body, "partitioned from the cluster") {
		t.Errorf("the request waited for a leader: %v", a)
	}
	if a := r.Do("GET /stale/locks?prefix=key").Want(t, "a stale read", 200, ""); !strings.Contains(a.Body, `"keyed"`) {
		t.Errorf("stale read: %v", a)
	}
	r.Do("GET /status").Want(t, "the status without a leader", 200, "")
}

// TestStreamsResumeAtAnotherNode checks that a stream resumes on another node and delivers each
// transition once.
func TestStreamsResumeAtAnotherNode(t *testing.T) {
	t.Parallel()
	nodes := nodetest.StartAll(t, nodetest.ClusterConfigs(t, 3))
	nodetest.WaitLeader(nodes)
	one, all := &nodetest.EventReader{Path: "/locks/e1/events"}, &nodetest.EventReader{Path: "/events?prefix=e"}
	streams := []*nodetest.EventReader{one, all}
	follow := func(r *nodetest.Node) (ended chan error) {
		ended = make(chan error, len(streams))
		for _, s := range streams {
			began := make(chan struct{})
			go func() { ended <- s.Follow(r, began) }()
			<-began
		}
		return ended
	}
	change := func(r *nodetest.Node, times int) { // two transitions per lock
		for range times {
			for _, name := range []string{"e1", "e2", "other"} {
				token := acquire(t, r, "/locks/"+name+"?ttl=1h")
				r.Do("DELETE /locks/"+name, tokenHeader, token).Want(t, "release", 200, "")
			}
		}
	}
	const times = 5
	ended := follow(nodes[0])
	change(nodes[1], times)
	heard := func(n int) func() bool {
		return func() bool { a, _ := one.Last(); b, _ := all.Last(); return a >= n && b >= 2*n }
	}
	testenv.Eventually(t, "the first events", heard(2*times))
	nodes[0].Stop()
	for range streams {
		if err := <-ended; err != nil { // the stream ends cleanly before the connection closes
			t.Errorf("a stream of a node that stops ended with %v", err)
		}
	}
	change(nodes[1], times)
	follow(nodes[2])
	testenv.Eventually(t, "the missed events", heard(4*times))
	change(nodes[1], times)
	testenv.Eventually(t, "what comes", heard(6*times))
	for _, s := range streams {
		seen := map[string]int{}
		for _, e := range s.Events() {
			if seen[e.Data.Name]++; e.Data.Number != fmt.Sprint(seen[e.Data.Name]) || e.ID == "" {
				t.Fatalf("%s delivered %+v as transition %d of its lock", s.Path, e, seen[e.Data.Name])
			}
		}
		if seen["e1"] != 6*times || seen["other"] != 0 || s == all && seen["e2"] != 6*times {
			t.Errorf("%s delivered %v", s.Path, seen)
		}
	}
}

// A request times out if its body does not arrive, but not while it waits for a lock.
func TestRequestBodyTimeoutSparesWaits(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	if got := r.HTTPServer().ReadTimeout; got <= 0 || got > 10*time.Second {
		t.Errorf("read timeout is %v", got)
	}
	server := httptest.NewUnstartedServer(r.Gateway())
	server.Config.ReadTimeout = 2 * time.Second // shorter than the node's timeout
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
			_, _ = conn.Write([]byte("}")) // the response reveals any error
		}
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatalf("%s: no response: %v", path, err)
		}
		resp.Body.Close()
		return resp
	}
	if resp := ask("slow", 20); resp.StatusCode != 400 || !resp.Close {
		t.Errorf("%s, closed: %v", resp.Status, resp.Close)
	}
	acquire(t, r, "/locks/long?ttl=4s")
	if resp := ask("long?wait=1h", 2); resp.StatusCode != 200 {
		t.Errorf("a wait longer than the read timeout: %s", resp.Status)
	}
}

// The test is not parallel: its load would starve the clusters of other tests.
func TestLockWaitersByThousandsKeepNodeResponsive(t *testing.T) {
	const waits, quick = 2000, 2 * time.Second
	withWaits(t, waits, func(r *nodetest.Node) {
		for _, path := range pagesDuringWaits {
			testenv.Must(t, testenv.Poll(fmt.Sprintf("a quick %s beside %d waits", path, waits), func() error {
				start := time.Now()
				code, body := r.Get(path)
				if took := time.Since(start); code != 200 || took > quick {
					return fmt.Errorf("%d %.200s after %v", code, body, took)
				}
				return nil
			}))
		}
	})
}
