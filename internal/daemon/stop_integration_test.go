//go:build integration

package daemon_test

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

// requestStream keeps a window of requests in flight through one node, and never retries. The
// server's "no responders" counts as a response.
type requestStream struct {
	nc     *nats.Conn
	served atomic.Int64 // responses from a leader

	mu        sync.Mutex
	responses []int // by request
	stopped   bool
}

func startRequestStream(t *testing.T, through *nodetest.Node) *requestStream {
	t.Helper()
	nc, err := nats.Connect("nats://"+through.Config().NATSListen, nats.Timeout(nodetest.RequestTimeout))
	testenv.Must(t, err)
	t.Cleanup(nc.Close)
	s := &requestStream{nc: nc}
	inbox := nc.NewInbox() + "."
	sendLocked := func() {
		if !s.stopped {
			// A request that cannot be sent counts as unanswered.
			_ = nc.PublishRequest("coord.v1.default.lock.get.x", inbox+strconv.Itoa(len(s.responses)), []byte("{}"))
			s.responses = append(s.responses, 0)
		}
	}
	_, err = nc.Subscribe(inbox+"*", func(msg *nats.Msg) {
		i, _ := strconv.Atoi(strings.TrimPrefix(msg.Subject, inbox))
		if len(msg.Data) > 0 {
			s.served.Add(1)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.responses[i]++
		sendLocked()
	})
	testenv.Must(t, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	for range 16 {
		sendLocked()
	}
	return s
}

func (s *requestStream) awaitService(t *testing.T) {
	t.Helper()
	want := s.served.Load() + 100
	testenv.Eventually(t, "responses from a leader", func() bool { return s.served.Load() >= want })
}

// finish stops sending. It returns an error if a request has several responses, or if more than
// lost requests have none.
func (s *requestStream) finish(lost int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	unanswered, duplicates := 0, 0
	for _, n := range s.responses {
		if n == 0 {
			unanswered++
		} else if n > 1 {
			duplicates++
		}
	}
	if unanswered > lost || duplicates > 0 {
		return fmt.Errorf("of %d requests, %d have no response and %d have several", len(s.responses), unanswered, duplicates)
	}
	return nil
}

func TestLeaderRespondsToEveryRequestBeforeSteppingDown(t *testing.T) {
	admin := func(verb, body string) func(leader, other *nodetest.Node) {
		return func(leader, other *nodetest.Node) {
			nodetest.Admin(other, verb, strings.ReplaceAll(body, "LEADER", leader.Config().Name))
		}
	}
	stop := func(leader, _ *nodetest.Node) { leader.Stop() }
	for name, test := range map[string]struct {
		stepDown    func(leader, other *nodetest.Node)
		leaveOnStop bool
		stays       bool // the old leader's clients can stay connected
	}{
		"stop":          {stepDown: stop},
		"leave on stop": {stepDown: stop, leaveOnStop: true},
		"transfer":      {stepDown: admin("leader.transfer", `{}`), stays: true},
		"standby":       {stepDown: admin("member.standby", `{"name":"LEADER"}`), stays: true},
		"removal":       {stepDown: admin("member.remove", `{"name":"LEADER"}`)},
	} {
		planned(t, name, func(t *testing.T) bool {
			cfgs := nodetest.ClusterConfigs(t, 3)
			for i := range cfgs {
				cfgs[i].LeaveOnStop = test.leaveOnStop
			}
			nodes := nodetest.StartAll(t, cfgs)
			old := nodetest.WaitLeader(nodes)
			rest := nodetest.Without(nodes, old)
			before := term(nodes)
			var streams []*requestStream
			for _, r := range nodes {
				if r != old || test.stays {
					s := startRequestStream(t, r)
					s.awaitService(t)
					streams = append(streams, s)
				}
			}
			test.stepDown(old, rest[0])
			next := nodetest.WaitLeader(rest)
			for _, s := range streams {
				s.awaitService(t)
			}
			if term(rest) > before+1 {
				return false
			}
			for _, s := range streams {
				// A server that stalls between matching a request and forwarding it loses that request,
				// which is at most one for each connection. Such an attempt does not count.
				testenv.Must(t, testenv.Poll("one response to each request", func() error { return s.finish(1) }))
				if err := testenv.PollFor(5*time.Second, "the last response", func() error { return s.finish(0) }); err != nil {
					t.Log(err)
					return false
				}
			}
			if test.leaveOnStop {
				if members := rows(next); len(members) != 2 {
					t.Errorf("got members %v, want two", members)
				}
				for _, r := range rest {
					r.Stop()
				}
			}
			return true
		})
	}
}

// planned runs a subtest until it reports that no unplanned election or stall has dropped a request.
func planned(t *testing.T, name string, test func(*testing.T) bool) {
	for range 5 {
		undisturbed := true // if -run excludes the subtest
		if !t.Run(name, func(t *testing.T) { undisturbed = test(t) }) || undisturbed {
			return
		}
	}
	t.Errorf("%s: every attempt had an unplanned election or lost a request", name)
}

// A Go client reconnects by itself before the stopping node closes its connection.
func TestClientLeavesStoppingNode(t *testing.T) {
	nodes := nodetest.StartAll(t, nodetest.ClusterConfigs(t, 3))
	rest := nodetest.Without(nodes, nodetest.WaitLeader(nodes))
	url := "nats://" + rest[0].Config().NATSListen + ",nats://" + rest[1].Config().NATSListen
	testenv.Must(t, testenv.Poll("a planned move", func() error {
		// The handler gets no error if the client has closed the connection.
		causes := make(chan error, 16)
		c, err := client.Connect(t.Context(), url, client.WithTimeout(testenv.Timeout), client.WithNATSOptions(nats.DontRandomize(),
			nats.ReconnectToServer(nil), nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { causes <- err })))
		testenv.Must(t, err)
		defer c.Close()
		var stopping sync.WaitGroup
		stopping.Go(rest[0].Stop)
		for len(causes) == 0 {
			_, err := c.LockInfo(t.Context(), "x")
			testenv.Must(t, err)
		}
		stopping.Wait()
		if err = <-causes; err != nil { // a busy machine can exceed the grace period
			rest[0] = nodetest.Start(t, *rest[0].Config())
			rest[0].WaitReady()
		}
		return err
	}))
}

func TestNodeServesDuringShutdownDelay(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	cfg := cfgs[0]
	cfg.ShutdownDelay = time.Hour
	testenv.Must(t, cfg.Complete())
	delayed := daemon.New(cfg, io.Discard)
	testenv.Must(t, delayed.Start(t.Context()))
	stop := sync.OnceFunc(func() { _ = delayed.Stop(t.Context(), nil) }) // the test's end aborts the delay
	t.Cleanup(delayed.WaitReleased)
	t.Cleanup(stop)
	others := nodetest.StartAll(t, cfgs[1:])
	node := &nodetest.Node{Daemon: delayed, T: t}
	node.WaitReady()
	nodetest.MakeLeader(node)

	go stop()
	node.ExpectPage("/readyz", http.StatusServiceUnavailable, "[-]shutdown failed")
	leader := nodetest.WaitLeader(others)
	follower := nodetest.Without(others, leader)[0].Config().Name
	response := fmt.Sprint(nodetest.Admin(leader, "member.remove", fmt.Sprintf(`{"name":%q}`, follower)))
	if !strings.Contains(response, "would lose its quorum") {
		t.Fatalf("removing %s while n1 stops: got %s, want a rejection", follower, response)
	}
	node.ExpectPage("/readyz?exclude=shutdown", http.StatusOK)
	node.ExpectPage("/api/v1/locks", http.StatusOK)
	if _, err := nodetest.TryLock(t, "nats://"+cfg.NATSListen); err != nil {
		t.Errorf("TryLock during the shutdown delay: %v, want success", err)
	}
}

func TestRestartedNodeIsReadyWhileAnotherMemberIsDown(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	for i := range cfgs {
		cfgs[i].ShutdownDelay = time.Millisecond
	}
	nodes := nodetest.StartAll(t, cfgs)
	followers := nodetest.Without(nodes, nodetest.WaitLeader(nodes))
	followers[0].Stop()
	followers[1].Stop()
	restarted := nodetest.Start(t, *followers[1].Config())
	restarted.ExpectPage("/readyz?verbose", http.StatusOK, "[+]peers ok")
}
