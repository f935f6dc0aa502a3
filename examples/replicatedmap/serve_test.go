package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
)

// TestServeInVirtualTime runs the scenarios with the in-memory transport and storage. The
// integration tests run them in real time, and also with TCP and disk storage.
func TestServeInVirtualTime(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *cluster){
		"MapIsServedByEveryMember":         testMapIsServedByEveryMember,
		"RedirectIsFollowed":               testRedirectIsFollowed,
		"WriteDuplicateExecutesOnce":       testWriteDuplicateExecutesOnce,
		"MembersReportProgress":            testMembersReportProgress,
		"MinorityServesOnlyStaleReads":     testMinorityServesOnlyStaleReads,
		"LeaderFailover":                   testLeaderFailover,
		"MemoryStorageIsLostOnRestart":     testMemoryStorageIsLostOnRestart,
		"MemberWithoutDirectoryIsReplaced": testMemberWithoutDirectoryIsReplaced,
		"MemberJoinsRunningCluster":        testMemberJoinsRunningCluster,
		"MembersPrintEvents":               testMembersPrintEvents,
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, c *cluster) {
				c.startAll()
				test(t, c)
			})
		})
	}
}

// inVirtualTime runs a test on a cluster that has not been started.
func inVirtualTime(t *testing.T, test func(*testing.T, *cluster)) {
	// The race detector crashes when two CPUs run the timers of one bubble (golang/go#78156).
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, false, false)
		c.web = &pipes{listeners: map[string]*pipeListener{}}
		c.client.Transport = &http.Transport{DialContext: c.web.dial, DisableKeepAlives: true}
		// net/http keeps a rejected connection open for 500 ms, and the bubble must be empty on exit.
		defer time.Sleep(time.Second)
		test(t, c)
	})
}

// fill writes count keys from 16 concurrent clients.
func (c *cluster) fill(id raft.MemberID, count int, value string) {
	c.t.Helper()
	var writers sync.WaitGroup
	for w := range 16 {
		writers.Go(func() {
			for i := w; i < count; i += 16 {
				if r := c.sendWithRetry(id, "PUT", fmt.Sprintf("/map/fill/%d", i), value); r.code != http.StatusOK {
					c.t.Errorf("filling: %d %s", r.code, r.body)
					return
				}
			}
		})
	}
	writers.Wait()
}

func testMapIsServedByEveryMember(t *testing.T, c *cluster) {
	for i, m := range c.static { // directly on the leader, and through redirects
		key, value := fmt.Sprintf("dir/%d", i), strings.Repeat("x", i+1)
		if o := c.write(m.ID, "PUT", "/map/"+key, value); o.Existed || o.Index == 0 {
			t.Errorf("first write: %+v", o)
		}
		c.everywhere(key, value)
	}
	if o := c.write(1, "DELETE", "/map/dir/1", ""); !o.Existed {
		t.Errorf("delete: %+v", o)
	}
	for id := range c.running {
		if r := c.sendWithRetry(id, "GET", "/map/dir/1", ""); r.code != http.StatusNotFound {
			t.Errorf("a deleted key on node %d: %d %q", id, r.code, r.body)
		}
	}
	leader := c.leader()
	for _, read := range []string{"lease", "stale"} {
		r := c.sendWithRetry(leader, "GET", "/map/dir/2?read="+read, "")
		if r.code != http.StatusOK || r.body != "xxx" {
			t.Errorf("read=%s on the leader: %d %q", read, r.code, r.body)
		}
	}
	r := c.send(c.follower(), "GET", "/map/dir/2?read=stale", "")
	if age, err := time.ParseDuration(r.header.Get("Older-By")); err != nil || age < 0 || age > testenv.Timeout || r.header.Get("Index") == "" {
		t.Errorf("stale read has no valid Older-By and Index headers: %v", r.header)
	}
	for name, r := range map[string]reply{
		"no sequence":        c.sendWithRetry(1, "PUT", "/map/a", "v", "Client", "x"),
		"sequence no number": c.sendWithRetry(1, "PUT", "/map/a", "v", "Client", "x", "Sequence", "-1"),
		"too large":          c.sendWithRetry(1, "PUT", "/map/a", strings.Repeat("x", maxValueBytes+1)),
		"no such member":     c.sendWithRetry(1, "DELETE", "/members/99", ""),
		"no member's ID":     c.sendWithRetry(1, "DELETE", "/members/x", ""),
		"no such read":       c.sendWithRetry(1, "GET", "/map/dir/2?read=maybe", ""),
		"doubled slash":      c.sendWithRetry(1, "PUT", "/map/dir//0", "v"),
		"no such path":       c.sendWithRetry(1, "GET", "/other", ""),
	} {
		if r.code < 400 || r.code >= 500 {
			t.Errorf("%s: %d %s", name, r.code, r.body)
		}
	}
}

// A follower redirects to the leader and preserves the path and query.
func testRedirectIsFollowed(t *testing.T, c *cluster) {
	c.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	var follower raft.MemberID
	must(t, testenv.Poll("a redirect to the leader", func() error {
		var leader raft.MemberID
		leader, follower = c.roles()
		r := c.send(follower, "PUT", "/map/a%2Fb?x=1", "v")
		if want := c.running[leader].url + "/map/a%2Fb?x=1"; r.code != http.StatusTemporaryRedirect || r.header.Get("Location") != want {
			return fmt.Errorf("%d to %q, want %q", r.code, r.header.Get("Location"), want)
		}
		return nil
	}))
	if r := c.sendWithRetry(follower, "GET", "/map/a", ""); r.code != http.StatusNotFound {
		t.Errorf("a read was redirected: %d %v", r.code, r.header)
	}
	c.client.CheckRedirect = nil
	c.write(follower, "PUT", "/map/a%2Fb?x=1", "v")
	c.everywhere("a%2Fb", "v")
}

func testWriteDuplicateExecutesOnce(t *testing.T, c *cluster) {
	write := func(id raft.MemberID, value, sequence string) reply {
		return c.sendWithRetry(id, "PUT", "/map/k", value, "Client", "me", "Sequence", sequence)
	}
	first := write(1, "a", "1")
	c.write(2, "PUT", "/map/k", "b")
	if again := write(3, "a", "1"); again.code != http.StatusOK || again.body != first.body {
		t.Errorf("retry: got %d %s, want %s", again.code, again.body, first.body)
	}
	c.everywhere("k", "b")
	// Deduplication must survive a leader change and a snapshot restore.
	c.resign()
	c.want(1, "POST", "/snapshot", "")
	if again := write(1, "a", "1"); again.body != first.body {
		t.Errorf("retry after a leader change: got %s, want %s", again.body, first.body)
	}
	if c.folder != "" {
		for _, m := range c.static {
			c.stop(m.ID)
		}
		c.startAll()
		if again := write(1, "a", "1"); again.body != first.body {
			t.Errorf("retry after a restart: got %s, want %s", again.body, first.body)
		}
	}
	c.everywhere("k", "b")
	if r := write(2, "c", "2"); r.code != http.StatusOK {
		t.Errorf("next sequence: %d %s", r.code, r.body)
	}
	if r := write(2, "a", "1"); r.code != http.StatusConflict {
		t.Errorf("stale sequence: %d %s", r.code, r.body)
	}
	c.everywhere("k", "c")
}

func testMembersReportProgress(t *testing.T, c *cluster) {
	c.write(1, "PUT", "/map/a", "v")
	c.everywhere("a", "v")
	var leader, gone raft.MemberID
	list := func() map[raft.MemberID]memberInfo {
		var all []memberInfo
		must(t, json.Unmarshal([]byte(c.want(leader, "GET", "/members", "")), &all))
		by := map[raft.MemberID]memberInfo{}
		for _, m := range all {
			by[m.ID] = m
		}
		return by
	}
	must(t, testenv.Poll("all members to report", func() error {
		leader, gone = c.roles()
		for id, m := range list() {
			if m.HTTP != c.running[id].url || m.Leader != (id == leader) || m.Keys != 1 || m.Applied == 0 || m.Error != "" {
				return fmt.Errorf("%+v", m)
			}
		}
		return nil
	}))
	c.kill(gone)
	if m := list()[gone]; m.Error == "" {
		t.Errorf("stopped member: %+v", m)
	}
	c.remove(leader, gone)
	leader = c.leader()
	if _, is := list()[gone]; is {
		t.Error("a removed member is listed")
	}
	c.resign()
}

// Without a quorum, writes and linearizable reads fail, and only stale reads succeed.
func testMinorityServesOnlyStaleReads(t *testing.T, c *cluster) {
	c.write(1, "PUT", "/map/a", "v")
	c.everywhere("a", "v")
	c.kill(1)
	c.kill(2)
	testenv.Eventually(t, "loss of the leader", func() bool { return c.running[3].node.Status().Leader == 0 })
	for _, method := range []string{"GET", "PUT"} {
		start := time.Now()
		r := c.send(3, method, "/map/a", "w")
		if r.code != http.StatusServiceUnavailable || r.header.Get("Retry-After") == "" {
			t.Errorf("%s after %v: %d %s", method, time.Since(start), r.code, r.body)
		}
	}
	if r := c.send(3, "GET", "/map/a?read=stale", ""); r.code != http.StatusOK || r.body != "v" {
		t.Errorf("stale read: %d %q", r.code, r.body)
	}
}

func testLeaderFailover(t *testing.T, c *cluster) {
	c.write(1, "PUT", "/map/a", "before")
	old, term := c.leaderTerm()
	c.kill(old)
	next := c.leader()
	if s := c.running[next].node.Status(); next == old || s.Term <= term {
		t.Fatalf("node %d leads in term %d after node %d in term %d", next, s.Term, old, term)
	}
	c.everywhere("a", "before")
	c.write(c.follower(), "PUT", "/map/b", "after")
	c.everywhere("b", "after")
	if c.folder == "" {
		return
	}
	c.start(old, nil)
	c.ready(old)
	c.everywhere("a", "before")
	c.everywhere("b", "after")
}

func testMemoryStorageIsLostOnRestart(t *testing.T, c *cluster) {
	c.write(1, "PUT", "/map/a", "v")
	id := c.running[1].node.Status().ClusterID
	for _, m := range c.static {
		c.stop(m.ID)
	}
	c.startAll()
	if s := c.running[1].node.Status(); s.ClusterID == id || c.running[1].state.Len() != 0 {
		t.Errorf("%d keys, cluster %s was %s", c.running[1].state.Len(), s.ClusterID, id)
	}
}

// A member that has lost its state is a new incarnation, which the cluster rejects until the member
// is replaced.
func testMemberWithoutDirectoryIsReplaced(t *testing.T, c *cluster) {
	c.write(1, "PUT", "/map/a", "v")
	c.everywhere("a", "v")
	gone := c.follower()
	c.kill(gone)
	c.start(gone, nil)
	leader := c.leaderOf(gone)
	c.want(leader, "POST", fmt.Sprintf("/members/%d/replace", gone), "")
	c.ready(gone)
	c.everywhere("a", "v")
	s := c.running[c.leader()].node.Status()
	if m, _ := s.Active.Member(gone); m.Learner || m.Incarnation != c.running[gone].node.Status().Incarnation {
		t.Errorf("recorded member: %+v", m)
	}
}

// leaderOf returns the leader among all members but except.
func (c *cluster) leaderOf(except raft.MemberID) raft.MemberID {
	c.t.Helper()
	m := c.running[except]
	delete(c.running, except)
	defer func() { c.running[except] = m }()
	return c.leader()
}

func testMemberJoinsRunningCluster(t *testing.T, c *cluster) {
	c.fill(c.leader(), 50, "value")
	var known []string
	for _, m := range c.static {
		known = append(known, m.Address)
	}
	c.start(4, known)
	c.ready(4)
	for id := range c.running {
		c.ready(id) // waits for the new member's URL
	}
	c.everywhere("fill/49", "value")
	c.write(4, "PUT", "/map/a", "v")
	c.everywhere("a", "v")
	s := c.running[4].node.Status()
	if m, ok := s.Active.Member(4); !ok || m.Learner || len(s.Active.Members) != 4 {
		t.Errorf("configuration %+v", s.Active)
	}
	c.remove(4, 4)
	testenv.Eventually(t, "end of its membership", func() bool { return c.running[4].node.Status().Removed })
	c.stop(4)
	c.everywhere("a", "v")
}

// The output is meant for humans, so the test checks only that the events appear.
func testMembersPrintEvents(t *testing.T, c *cluster) {
	c.write(1, "PUT", "/map/city", "Vienna")
	c.everywhere("city", "Vienna")
	leader, term := c.leaderTerm()
	follower := leader%3 + 1
	c.stop(leader)
	c.stop(follower)
	for id, want := range map[raft.MemberID][]string{
		leader:   {"node-%d  leader in term %d", "node-%d is leader in term %d", "put city Vienna", "ready", "serving http://", "members: node-1, node-2, node-3"},
		follower: {"node-%d  follower in term %d", "put city Vienna"},
	} {
		for _, w := range want {
			if strings.Contains(w, "%") {
				w = fmt.Sprintf(w, uint64(id), term)
			}
			if !strings.Contains(c.printed[id].String(), w) {
				t.Errorf("node %d did not print %q:\n%s", id, w, c.printed[id])
			}
		}
	}
}
