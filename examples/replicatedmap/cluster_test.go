package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/inmem"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

func TestMain(m *testing.M) {
	// net/http keeps a rejected connection open for 500 ms after its server stops, which is longer
	// than goleak waits.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

// cluster runs three members in this process, on either transport, with disk or memory storage.
type cluster struct {
	t         *testing.T
	network   *inmem.Network // nil for TCP
	folder    string         // empty for memory storage
	static    []raft.Member
	listeners map[raft.MemberID]net.Listener // used for the initial start
	running   map[raft.MemberID]*member
	printed   map[raft.MemberID]*bytes.Buffer // complete only after the member has stopped
	client    *http.Client
	web       *pipes // carries HTTP in virtual time; nil for real sockets
	writes    int    // number of write calls

	playground bool // members that start from now on write the counter and replace members
}

func newCluster(t *testing.T, overTCP, folder bool) *cluster {
	c := &cluster{t: t, listeners: map[raft.MemberID]net.Listener{}, running: map[raft.MemberID]*member{},
		printed: map[raft.MemberID]*bytes.Buffer{}, client: newClient(t)}
	if folder {
		c.folder = t.TempDir()
	}
	if !overTCP {
		c.network = inmem.NewNetwork()
	}
	for i := range 3 {
		m := raft.Member{ID: raft.MemberID(i + 1), Name: nameOf(raft.MemberID(i + 1)), Address: fmt.Sprintf("host%d", i+1)}
		if overTCP {
			// A restart rebinds this address.
			c.listeners[m.ID] = listen(t, testenv.Addresses(t, 1)[0])
			m.Address = c.listeners[m.ID].Addr().String()
		}
		c.static = append(c.static, m)
	}
	t.Cleanup(func() {
		for id, m := range c.running {
			if t.Failed() {
				t.Logf("node %d: %+v", id, m.node.Status())
			}
			c.kill(id)
		}
	})
	return c
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newClient(t *testing.T) *http.Client {
	httpTransport := http.DefaultTransport.(*http.Transport).Clone()
	t.Cleanup(httpTransport.CloseIdleConnections)
	return &http.Client{Transport: httpTransport, Timeout: testenv.Timeout}
}

func listen(t *testing.T, address string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", address)
	must(t, err)
	return l
}

// awaitFree waits until a stopped member's address is free. A process that a parallel test starts
// holds a copy of the closed listener until it calls exec.
func awaitFree(t *testing.T, address string) {
	t.Helper()
	must(t, testenv.Poll(address+" to be free", func() error { return ports.Probe(address) }))
}

func (c *cluster) startAll() {
	c.t.Helper()
	for _, m := range c.static {
		c.start(m.ID, nil)
	}
	for _, m := range c.static {
		c.ready(m.ID)
	}
}

// start starts a static member or, if join is not empty, a new member.
func (c *cluster) start(id raft.MemberID, join []string) *member {
	c.t.Helper()
	c.printed[id] = &bytes.Buffer{}
	s := settings{id: id, members: c.static, out: &terminal{to: c.printed[id]}}
	s.electionTimeout = 400 * time.Millisecond // avoids spurious elections on a loaded machine
	if c.playground {
		s.writeInterval, s.autoReplace = 50*time.Millisecond, true
	}
	if c.web != nil {
		s.web = c.web.listen()
	} else {
		s.web = listen(c.t, testenv.Addresses(c.t, 1)[0])
	}
	if join != nil {
		s.members, s.join = nil, join
	}
	if int(id) <= len(c.static) {
		s.address = c.static[id-1].Address
	}
	if c.folder != "" {
		s.dataDir = filepath.Join(c.folder, nameOf(id))
	}
	s.transport = c.transport(&s)
	m, err := start(s)
	must(c.t, err)
	c.running[id] = m
	return m
}

func (c *cluster) transport(s *settings) transport.Transport {
	c.t.Helper()
	if c.network != nil {
		if s.address == "" {
			s.address = fmt.Sprintf("host%d", s.id)
		}
		return c.network.New(inmem.Config{Address: s.address})
	}
	l := c.listeners[s.id]
	delete(c.listeners, s.id)
	switch {
	case l != nil:
	case s.address == "":
		l = listen(c.t, testenv.Addresses(c.t, 1)[0]) // a restart binds it again
	default:
		awaitFree(c.t, s.address)
		l = listen(c.t, s.address)
	}
	s.address = l.Addr().String()
	// The default timeouts drop connections on a loaded machine.
	t, err := tcp.New(tcp.Config{Listener: l, ConnectTimeout: 10 * time.Second, IdleTimeout: 10 * time.Second})
	must(c.t, err)
	return t
}

// ready waits until a member is ready and has the HTTP URLs of all members.
func (c *cluster) ready(id raft.MemberID) {
	c.t.Helper()
	m := c.running[id]
	select {
	case <-m.node.Ready():
	case <-m.node.Done():
		c.t.Fatalf("node %d stopped: %v", id, m.node.Err())
	case <-time.After(testenv.Timeout):
		c.t.Fatalf("node %d is not ready: %+v", id, m.node.Status())
	}
	testenv.Eventually(c.t, fmt.Sprintf("URLs on node %d", id), func() bool {
		s := m.node.Status()
		conf := activeConfiguration(&s)
		for id, o := range c.running {
			if listed, ok := conf.Member(id); ok && listed.Metadata["http"] != o.url {
				return false
			}
		}
		return true
	})
}

// leader waits until all running members agree on a leader that is running and ready.
func (c *cluster) leader() raft.MemberID {
	c.t.Helper()
	var leader raft.MemberID
	testenv.Eventually(c.t, "leader", func() bool {
		leader = 0
		for _, m := range c.running {
			s := m.node.Status()
			if l := c.running[s.Leader]; l == nil || (leader != 0 && leader != s.Leader) || !l.node.Status().Leading {
				return false
			}
			leader = s.Leader
		}
		return leader != 0
	})
	return leader
}

// roles returns the leader and another running member.
func (c *cluster) roles() (leader, follower raft.MemberID) {
	c.t.Helper()
	leader = c.leader()
	for _, m := range c.static {
		if c.running[m.ID] != nil && m.ID != leader {
			return leader, m.ID
		}
	}
	c.t.Fatal("no follower")
	return 0, 0
}

// follower returns any running member other than the leader.
func (c *cluster) follower() raft.MemberID {
	c.t.Helper()
	_, follower := c.roles()
	return follower
}

// leaderTerm returns the leader and its term.
func (c *cluster) leaderTerm() (leader raft.MemberID, term uint64) {
	c.t.Helper()
	testenv.Eventually(c.t, "the leader's term", func() bool {
		leader = c.leader()
		s := c.running[leader].node.Status()
		term = s.Term
		return s.Role == raft.Leader
	})
	return leader, term
}

// resign makes the leader resign and waits for a new leader.
func (c *cluster) resign() {
	c.t.Helper()
	var old raft.MemberID
	must(c.t, testenv.Poll("the leader to resign", func() error {
		old = c.leader()
		if r := c.send(old, "POST", "/resign", ""); r.code != http.StatusOK {
			return fmt.Errorf("node %d: %d %s", old, r.code, r.body)
		}
		return nil
	}))
	testenv.Eventually(c.t, "another leader", func() bool { return c.leader() != old })
}

// remove removes a member through the node via. A retry is rejected if an attempt with an unknown
// outcome has removed the member.
func (c *cluster) remove(via, id raft.MemberID) {
	c.t.Helper()
	retried := false
	testenv.Eventually(c.t, "the removal", func() bool {
		r, err := request(c.client, "DELETE", fmt.Sprintf("%s/members/%d", c.running[via].url, id), "")
		if err != nil || r.transient() {
			retried = true
			return false
		}
		if r.code != http.StatusOK && (!retried || r.code != http.StatusConflict) {
			c.t.Fatalf("removing node %d: %d %s", id, r.code, r.body)
		}
		return true
	})
}

// stop shuts a member down gracefully.
func (c *cluster) stop(id raft.MemberID) {
	c.t.Helper()
	m := c.running[id]
	delete(c.running, id)
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	if err := m.stop(ctx); err != nil {
		c.t.Errorf("stopping %d: %v", id, err)
	}
}

// kill stops a member immediately, without a leader transfer or draining.
func (c *cluster) kill(id raft.MemberID) {
	m := c.running[id]
	delete(c.running, id)
	over, cancel := context.WithCancel(context.Background())
	cancel()
	m.web.Close()
	m.stop(over)
	<-m.node.Done()
}

// reply is a member's HTTP response.
type reply struct {
	code   int
	body   string
	header http.Header
	by     string // port that served the response, after redirects
}

// transient reports whether an election may have caused the reply.
func (r reply) transient() bool {
	return r.code == http.StatusServiceUnavailable || r.code == http.StatusGatewayTimeout
}

// request sends one request and follows redirects.
func request(client *http.Client, method, url, body string, header ...string) (reply, error) {
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return reply{}, err
	}
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	res, err := client.Do(r)
	if err != nil {
		return reply{}, err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	return reply{res.StatusCode, string(b), res.Header, res.Request.URL.Port()}, err
}

// send sends one request to a member.
func (c *cluster) send(id raft.MemberID, method, path, body string, header ...string) reply {
	c.t.Helper()
	r, err := request(c.client, method, c.running[id].url+path, body, header...)
	must(c.t, err)
	return r
}

// sendWithRetry sends a request and retries it through elections, which a loaded machine can cause.
// Requests with an unknown outcome are retried too, so they must be idempotent.
func (c *cluster) sendWithRetry(id raft.MemberID, method, path, body string, header ...string) (r reply) {
	c.t.Helper()
	must(c.t, testenv.Poll(fmt.Sprintf("a response to %s %s", method, path), func() (err error) {
		// A redirect to a former leader can fail, too.
		r, err = request(c.client, method, c.running[id].url+path, body, header...)
		if err == nil && r.transient() {
			err = fmt.Errorf("status %d: %s", r.code, r.body)
		}
		return err
	}))
	return r
}

// want sends a request that must succeed.
func (c *cluster) want(id raft.MemberID, method, path, body string, header ...string) string {
	c.t.Helper()
	got := c.sendWithRetry(id, method, path, body, header...)
	if got.code != http.StatusOK {
		c.t.Fatalf("%s %s on node %d: %d %s", method, path, id, got.code, got.body)
	}
	return got.body
}

// write sends a PUT or DELETE and returns its outcome. Each call uses a new client name, so retries
// are idempotent.
func (c *cluster) write(id raft.MemberID, method, path, body string) (o outcome) {
	c.t.Helper()
	c.writes++
	header := []string{"Client", fmt.Sprint("writer ", c.writes), "Sequence", "1"}
	must(c.t, json.Unmarshal([]byte(c.want(id, method, path, body, header...)), &o))
	return o
}

// everywhere checks that every running member returns the expected value for key.
func (c *cluster) everywhere(key, want string) {
	c.t.Helper()
	for id := range c.running {
		if got := c.want(id, "GET", "/map/"+key, ""); got != want {
			c.t.Errorf("node %d has %q for %s, want %q", id, got, key, want)
		}
	}
}
