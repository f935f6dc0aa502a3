//go:build integration

package service_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/service"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/inproc"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// cluster has three members and real-time elections: the leader can change at any moment.
type cluster struct {
	*inproc.Cluster
	t       *testing.T
	started chan struct{}

	leaderships atomic.Int64
}

// roleObserver records that a node became the leader.
type roleObserver struct {
	node.NoObserver
	c *cluster
}

func (o roleObserver) RoleChanged(role raft.Role, _ uint64) {
	if role == raft.Leader {
		o.c.leaderships.Add(1)
	}
}

// startThree returns a cluster, its current leader, and a client of another member.
func startThree(t *testing.T, tunes ...func(*cluster, *service.Config)) (*cluster, *inproc.Member, *user) {
	t.Helper()
	c := &cluster{t: t, started: make(chan struct{})}
	c.Cluster = inproc.New(t, inproc.Config{
		Members: 3,
		Node:    func(nc *node.Config) { nc.Observer = roleObserver{c: c} },
		Service: func(_ *inproc.Cluster, sc *service.Config) {
			for _, tune := range tunes {
				tune(c, sc)
			}
		},
	})
	close(c.started)
	leader := c.leader()
	return c, leader, c.user(c.Others(leader)[0])
}

// quick makes a member detect a loss of NATS quickly.
func quick(_ *cluster, sc *service.Config) {
	sc.Timing.ProbeInterval, sc.Timing.NATSLost = 50*time.Millisecond, 400*time.Millisecond
}

// requestPeers lets the members query each other without NATS.
func requestPeers(c *cluster, sc *service.Config) {
	sc.RequestPeer = func(ctx context.Context, to raft.MemberID, body []byte) ([]byte, error) {
		select {
		case <-c.started:
			return c.Members[to-1].Service.HandlePeerRequest(ctx, 1, body)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (c *cluster) leader() *inproc.Member {
	c.t.Helper()
	m, err := c.Leader()
	testenv.Must(c.t, err)
	return m
}

func (c *cluster) user(m *inproc.Member) *user {
	c.t.Helper()
	u := service.Connect(c.t, m.Server.ClientURL())
	u.Failover = true
	return u
}

// transferTo makes one attempt to move the leadership to m. It returns nil on success.
func (c *cluster) transferTo(m *inproc.Member) error {
	for _, leader := range c.Members {
		switch {
		case leader.Node.LeadershipContext().Err() != nil:
		case leader == m:
			return nil
		default:
			return leader.Node.TransferLeadership(c.t.Context(), m.ID)
		}
	}
	return errors.New("no member leads")
}

// stopLeader stops m while it is the leader. If leadership has moved, stopLeader first transfers it
// back, because the test's client may be connected to the current leader.
func (c *cluster) stopLeader(m *inproc.Member) {
	c.t.Helper()
	testenv.Eventually(c.t, m.Name+" to lead", func() bool { return c.transferTo(m) == nil && m.Service.Serving() })
	testenv.Must(c.t, m.Stop())
}

// awaitInterest waits until a subscription has propagated to every server, because a leader
// publishes an event only if its server has interest.
func (c *cluster) awaitInterest(subject string) {
	c.t.Helper()
	for _, m := range c.Members {
		testenv.Eventually(c.t, "the interest to reach "+m.Name, func() bool { return m.Server.Interest(subject) })
	}
}

// cutFromNATS removes the routes between m's NATS server and the others. Raft is unaffected.
func (c *cluster) cutFromNATS(m *inproc.Member) {
	c.t.Helper()
	rest := c.Others(m)
	// nats-server keeps a route that it was still establishing when its address was removed. Only a
	// second removal closes that route.
	testenv.Must(c.t, testenv.Poll("the cut to take effect", func() error {
		testenv.Must(c.t, m.Server.SetRoutes(nil))
		for i, o := range rest {
			testenv.Must(c.t, o.Server.SetRoutes([]string{rest[1-i].Server.RouteAddr()}))
		}
		err := testenv.PollFor(2*time.Second, "the routes to be gone", func() error {
			if remotes := m.Server.Remotes(); len(remotes) > 0 {
				return fmt.Errorf("%s has routes to %v, want none", m.Name, remotes)
			}
			return nil
		})
		if err != nil {
			testenv.Must(c.t, c.ConnectRoutes())
		}
		return err
	}))
}

// noTransfer prevents the service from transferring leadership. An attempt fails the test while
// strict is set.
type noTransfer struct {
	service.Node
	t      *testing.T
	strict *atomic.Bool
}

func (n noTransfer) TransferLeadership(_ context.Context, to raft.MemberID) error {
	if n.strict.Load() {
		n.t.Errorf("the leader transfers to %v, whose health is unknown", to)
	}
	return node.ErrTransferFailed
}

// A leader that is unreachable over NATS pauses expiry. It remains the leader while no other member
// is known to be healthy, and resumes serving when NATS recovers.
func TestLeaderWithoutNATSStaysWithoutSuccessor(t *testing.T) {
	t.Parallel()
	var cut atomic.Bool
	c, old, _ := startThree(t, quick, func(_ *cluster, sc *service.Config) { sc.Node = noTransfer{sc.Node, t, &cut} })
	u := c.user(old)
	// After a spontaneous election, old must become the leader again, because u reaches no other
	// member.
	var keeper sync.WaitGroup
	t.Cleanup(keeper.Wait)
	keeper.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); t.Context().Err() == nil; <-tick {
			_ = c.transferTo(old) // retried at the next tick
		}
	})
	_, s := u.Open(`{"ttl":"15s"}`) // longer than it takes to detect the partition
	deadline := u.OK(base+"session.keepalive", `{`+s+`}`).Num(t, "deadline")
	c.cutFromNATS(old)
	testenv.Eventually(t, "expiry to stop", func() bool { return !old.Service.Serving() && !old.Service.NATSHealthy() })
	cut.Store(true)
	// The session is still live after its deadline and can be renewed.
	_, other := u.Session()
	testenv.Eventually(t, "the deadline to pass", func() bool {
		return u.OK(base+"session.keepalive", `{`+other+`}`).Num(t, "now") > deadline+200e6
	})
	u.OK(base+"session.keepalive", `{`+s+`}`)
	cut.Store(false)
	testenv.Must(t, c.ConnectRoutes())
	testenv.Eventually(t, "service again", func() bool { return old.Service.Serving() && old.Service.NATSHealthy() })
	u.Fails(base+"session.keepalive", `{"session":"1000000"}`, "SESSION_UNKNOWN")
}

// Leadership moves to a member that reports, outside NATS, that it is reachable.
func TestLeaderWithoutNATSTransfers(t *testing.T) {
	t.Parallel()
	c, old, u := startThree(t, quick, requestPeers)
	c.cutFromNATS(old)
	testenv.Eventually(t, "another leader", func() bool {
		return slices.ContainsFunc(c.Others(old), func(m *inproc.Member) bool { return m.Service.Serving() })
	})
	u.Session()
}

// A member that is unreachable over NATS can still be elected. It must then transfer leadership
// rather than wait for NATS.
func TestLeaderElectedWithoutNATSTransfers(t *testing.T) {
	t.Parallel()
	c, old, _ := startThree(t, quick, requestPeers)
	cut := c.Others(old)[0]
	c.cutFromNATS(cut)
	testenv.Eventually(t, "the member to notice", func() bool { return !cut.Service.NATSHealthy() })
	testenv.Must(t, testenv.Poll(cut.Name+" to lead", func() error { return c.transferTo(cut) }))
	testenv.Eventually(t, "a leader that can serve", func() bool {
		return slices.ContainsFunc(c.Others(cut), func(m *inproc.Member) bool { return m.Service.Serving() && m.Node.LeadershipContext().Err() == nil })
	})
	c.user(old).Session()
}

func TestLeaderTransfer(t *testing.T) {
	t.Parallel()
	c, old, _ := startThree(t)
	to := c.Others(old)[1]
	u := c.user(to)
	const subject = "coord.admin.v1.leader.transfer"
	u.Fails(subject, `{"to":"nobody"}`, "NOT_FOUND")
	u.Fails(subject, `{"where":"n1"}`, "BAD_REQUEST")
	testenv.Eventually(t, "a transfer to the leader itself", func() bool {
		return u.OK(subject, `{"to":"`+old.Name+`"}`).Str("leader") == old.Name
	})
	testenv.Eventually(t, "the new leader to serve, and the old one to stop", func() bool {
		u.OK(subject, `{"to":"`+to.Name+`"}`)
		return to.Service.Serving() && !old.Service.Serving()
	})
	u.Session()
}

func TestStatus(t *testing.T) {
	t.Parallel()
	c, _, u := startThree(t)
	checkStatus(t, u, c.Members...)
}

// The leader records commit latencies, and every node counts grants. Status includes them only on
// request.
func TestStatusWithActivity(t *testing.T) {
	t.Parallel()
	c, _, u := startThree(t)
	_, s := u.Session()
	index := u.OK(base+"lock.acquire.a", `{`+s+`,"seq":1}`).Num(t, "index")
	anyCommitted := false
	for _, m := range c.Members {
		testenv.Eventually(t, "the grant", func() bool { return m.Node.Status().Applied >= index })
		anyCommitted = checkActivity(t, u, m) || anyCommitted
	}
	if !anyCommitted {
		t.Error("no member reports commit times")
	}
}

// The other members report the status of a running member that is unreachable over NATS.
func TestStatusOfMemberWithoutNATS(t *testing.T) {
	t.Parallel()
	c, leader, _ := startThree(t, quick, requestPeers)
	cut := c.Others(leader)[0]
	c.cutFromNATS(cut)
	u := c.user(leader)
	st := new(coorddv1.NodeStatus)
	testenv.Eventually(t, "a status of "+cut.Name+" that names a leader", func() bool {
		sub, inbox := u.Inbox()
		testenv.Must(t, u.Conn.PublishRequest("coord.cluster.v1.status", inbox, nil))
		for st.Reset(); st.GetName() != cut.Name; {
			testenv.Must(t, proto.Unmarshal(u.Message(sub).Data, st))
		}
		return st.GetLeader() != ""
	})
	if st.GetToldBy() == "" || !st.GetReachable() {
		t.Errorf("%s: %v", cut.Name, st)
	}
}

// A member that never responds prolongs each round of the relay, so requests must share rounds.
func TestStatusRelayServesConcurrentRequests(t *testing.T) {
	t.Parallel()
	var silent atomic.Uint64
	c, leader, _ := startThree(t, quick, requestPeers, func(_ *cluster, sc *service.Config) {
		request := sc.RequestPeer
		sc.RequestPeer = func(ctx context.Context, to raft.MemberID, body []byte) ([]byte, error) {
			if uint64(to) == silent.Load() {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return request(ctx, to, body)
		}
	})
	others := c.Others(leader)
	silent.Store(uint64(others[1].ID))
	c.cutFromNATS(leader)
	u := c.user(leader)
	const requests = 40
	// The relay skips a round while the members still respond, or if the CPU is busy.
	testenv.Must(t, testenv.Poll("a relayed status for each request", func() error {
		sub, inbox := u.Inbox()
		for range requests {
			testenv.Must(t, u.Conn.PublishRequest("coord.cluster.v1.status", inbox, nil))
		}
		for relayed := 0; relayed < requests; {
			msg, err := sub.NextMsg(2 * time.Second)
			if err != nil {
				return fmt.Errorf("%d of %d requests got a relayed status: %w", relayed, requests, err)
			}
			st := new(coorddv1.NodeStatus)
			testenv.Must(t, proto.Unmarshal(msg.Data, st))
			if st.GetToldBy() != "" {
				relayed++
			}
		}
		return nil
	}))
}

// Without a quorum there is no leader, and NATS immediately reports "no responders".
func TestQuorumLossGivesNoResponders(t *testing.T) {
	t.Parallel()
	c, leader, _ := startThree(t)
	u := c.user(leader)
	_, s := u.Session()
	for _, m := range c.Members {
		c.Network.Isolate(m.ID)
	}
	testenv.Eventually(t, "no responders", func() bool {
		_, err := u.Conn.Request(base+"lock.acquire.demo", []byte(`{`+s+`,"seq":1}`), 200*time.Millisecond)
		return errors.Is(err, nats.ErrNoResponders)
	})
	// Stale reads still succeed, and report their age.
	got := u.OK(base+"stale.lock.get.demo", `{}`)
	if got["age"] == nil || got["lock"] == nil {
		t.Errorf("stale get: %v", got)
	}
	u.OK(base+"stale.lock.list", `{}`)
	u.Fails(base+"stale.lock.get.~", `{}`, "BAD_NAME")
	c.Network.HealAll()
	u.OK(base+"lock.acquire.demo", `{`+s+`,"seq":1}`)
}

// anywhere retries an any.* read while the node redirects it, which can happen on a busy host.
func anywhere(u *user, verb, body string) (o object) {
	u.T.Helper()
	testenv.Eventually(u.T, "a response to any."+verb, func() bool {
		o = u.Parse(u.Must(base+"any."+verb, []byte(body)))
		return o.Object("error")["retryable"] != true
	})
	return o
}

func TestFollowerReadsSeeAcknowledgedWrites(t *testing.T) {
	t.Parallel()
	c, _, u := startThree(t)
	_, s := u.Session()
	for i, m := range c.Members {
		at := c.user(m)
		u.OK(base+"id.create."+m.Name, fmt.Sprintf(`{%s,"seq":%d}`, s, 2*i+1))
		index := u.OK(base+"lock.acquire."+m.Name, fmt.Sprintf(`{%s,"seq":%d}`, s, 2*i+2)).Num(t, "index")
		for _, body := range []string{`{}`, fmt.Sprintf(`{"min_index":%d}`, index)} {
			anywhere(at, "lock.get."+m.Name, body).Object("lock").Is(t, "state=HELD")
			anywhere(at, "id.get."+m.Name, body).Object("sequence").Is(t, "name="+m.Name)
			if got := anywhere(at, "lock.list", body); len(got.List("locks")) != i+1 {
				t.Errorf("%s lists %v", m.Name, got)
			}
		}
		for _, verb := range []string{"lock.get.x", "lock.list", "id.get.x"} {
			anywhere(at, verb, `{"min_index":"18446744073709551615"}`).Coded(t, "BAD_REQUEST")
		}
		anywhere(at, "lock.get", `{}`).Coded(t, "BAD_NAME")
		if first, next := anywhere(at, "lock.get.x", `{}`), anywhere(at, "lock.get.x", `{}`); first.Str("index") == next.Str("index") && first.Str("now") == next.Str("now") {
			t.Errorf("cluster time did not advance between entries on %s", m.Name)
		}
	}
	u.Fails(base+"stale.lock.get.x", `{"min_index":1}`, "BAD_REQUEST")
}

// NATS still connects the node to the others, so the rejections also prove that no read is routed
// to them.
func TestFollowerReadsAreRejectedWhenPartitioned(t *testing.T) {
	t.Parallel()
	c, leader, _ := startThree(t)
	m := c.Others(leader)[0]
	at := c.user(m)
	anywhere(at, "lock.get.x", `{}`)
	c.Network.Isolate(m.ID)
	testenv.Eventually(t, "the node to miss its leader", func() bool { return m.Node.Status().Leader == 0 })
	for range 10 {
		at.Fails(base+"any.lock.get.x", `{}`, "NOT_LEADER")
		at.Fails(base+"any.lock.get.x", `{"min_index":1}`, "NOT_LEADER")
	}
	c.Network.HealAll()
	anywhere(at, "lock.get.x", `{}`).Object("lock").Is(t, "state=FREE")
}
