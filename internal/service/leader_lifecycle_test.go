package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
)

// In a queue group, a stalled leader that does not know it was deposed would get every second
// request.
func TestLeadersShareNoQueueGroup(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	r := b.s.leadership.Load()
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.subs) < 10 || slices.ContainsFunc(r.subs, func(s *subscription) bool { return s.group != "" }) {
		t.Errorf("%d subscriptions, and one is in a group", len(r.subs))
	}
}

// withPeer returns a bench whose node lists a second member, n2, and a subscription to the probes
// for n2. The prober's loop sends at most one of them; all others are the leader's attempts to
// start serving. Those attempts end after NATSLost, which is an hour in a bench.
func withPeer(t *testing.T) (b *bench, probes *nats.Subscription) {
	t.Helper()
	b = startBench(t, Limits{}, Timing{ProbeInterval: 24 * time.Hour}, func(n *fakeNode, _ *Config) {
		n.config.Store(&raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}}})
	})
	return b, b.Subscribe(subjects.Node("n2", "probe"))
}

// respondToProbes makes a simulated member reachable over NATS.
func respondToProbes(nc *nats.Conn, name string) {
	respond := func(m *nats.Msg) { _ = m.Respond(raw(&coorddv1.ProbeReply{Name: name})) }
	if _, err := nc.Subscribe(subjects.Node(name, "probe"), respond); err != nil {
		panic(err)
	}
}

// awaitProbes waits until the leader has sent n more rounds of probes or is serving.
func (b *bench) awaitProbes(n uint64) {
	b.T.Helper()
	round := func() uint64 {
		b.s.prober.mu.Lock()
		defer b.s.prober.mu.Unlock()
		return b.s.prober.round
	}
	last := round() + n
	testenv.Eventually(b.T, "several attempts to reach n2", func() bool { return b.s.Serving() || round() >= last })
}

// Clients renew their sessions through the other members' servers, so nothing may expire until the
// leader is reachable through them.
func TestExpiryWaitsUntilLeaderIsReachable(t *testing.T) {
	t.Parallel()
	b, _ := withPeer(t)
	b.awaitProbes(3) // at least two are from the leader, so one attempt has finished
	if b.s.Serving() {
		t.Error("the leader is serving while unreachable")
	}
}

// The round trip to a distant member can exceed reachTimeout. Here n2 responds to each probe only
// when the next one arrives, that is, after the attempt has timed out.
func TestLeaderServesWhenProbeResponsesAreLate(t *testing.T) {
	t.Parallel()
	b, probes := withPeer(t)
	var previous *nats.Msg
	testenv.Eventually(t, "the leader to serve", func() bool {
		if n, _, _ := probes.Pending(); n > 0 {
			if previous != nil {
				check(t, previous.Respond(raw(&coorddv1.ProbeReply{Name: "n2"})))
			}
			previous = b.Message(probes)
		}
		return b.s.Serving()
	})
}

// A follower that reports readiness too early gives its NATS clients "no responders".
func TestFollowerChecksTheLeaderOverNATS(t *testing.T) {
	t.Parallel()
	from := func(name string, header nats.Header) *nats.Msg {
		return &nats.Msg{Data: raw(&coorddv1.ProbeReply{Name: name}), Header: header}
	}
	for name, test := range map[string]struct {
		responses []*nats.Msg // if nil, the leader has no subscription here
		want      string
	}{
		"no route":     {nil, "leader n2 is unreachable over NATS"},
		"not serving":  {[]*nats.Msg{from("n2", nats.Header{notServingHeader: {"true"}})}, "is not accepting commands yet"},
		"serving":      {[]*nats.Msg{from("n2", nil)}, ""},
		"stream first": {[]*nats.Msg{from("stream", nil), from("n2", nil)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startBench(t, Limits{}, Timing{}, func(n *fakeNode, _ *Config) { n.follows.Store(true) })
			var probes *nats.Subscription
			if test.responses != nil {
				probes = b.Subscribe(subjects.Node("n2", "probe"))
			}
			result := make(chan error, 1)
			go func() { result <- b.s.CheckLeader(t.Context()) }()
			if probes != nil {
				probe := b.Message(probes)
				for _, response := range test.responses {
					check(t, probe.RespondMsg(response))
				}
			}
			if err := <-result; (err == nil) != (test.want == "") || !strings.Contains(fmt.Sprint(err), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
		})
	}
}

func TestProbeResponseReportsThatTheNodeIsNotServing(t *testing.T) {
	t.Parallel()
	unreachable, _ := withPeer(t)
	for b, want := range map[*bench]string{unreachable: "true", newBench(t, Limits{}, Timing{}): ""} {
		response, err := b.s.probeNode(t.Context(), "n1")
		check(t, err)
		if got := response.Header.Get(notServingHeader); got != want {
			t.Errorf("%s is %q, want %q", notServingHeader, got, want)
		}
	}
}

// offlineProber returns a prober of n1 with no NATS connection, for use in virtual time.
func offlineProber(others ...raft.Member) *prober {
	n := newFakeNode(NewStateMachine(machine.NewReplica()))
	n.config.Store(&raft.Configuration{Members: append(others, raft.Member{ID: 1, Name: "n1"})})
	nc := new(conn)
	nc.Store(new(nats.Conn))
	return newProber(&Service{sm: &StateMachine{activity: newActivity(time.Now())}, node: n, nc: nc, internalConn: nc, ctx: context.Background(),
		cfg: Config{Name: "n1", Timing: Timing{NATSLost: 2 * time.Second}}})
}

// A late response proves the route only if its probe followed the leader's subscriptions and is
// younger than NATSLost.
func TestProberIgnoresStaleResponses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := offlineProber(raft.Member{ID: 2, Name: "n2"})
		respond := func(round uint64) {
			p.receive(&nats.Msg{Subject: fmt.Sprint(p.inbox, ".", round), Data: raw(&coorddv1.ProbeReply{Name: "n2"})})
		}
		early := p.send()
		p.subscribed()
		respond(early)
		if p.reachable(t.Context()) {
			t.Error("a probe from before the subscriptions proved the route")
		}
		respond(early + 1)
		if !p.reachable(t.Context()) {
			t.Error("a late response did not prove the route")
		}
		time.Sleep(p.s.cfg.Timing.NATSLost)
		if p.reachable(t.Context()) {
			t.Error("a probe older than NATSLost proved the route")
		}
	})
}

func TestProberDistinguishesSlowRoutesFromBrokenOnes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := offlineProber(raft.Member{ID: 2, Name: "n2"})
		round := p.send()
		time.Sleep(2 * p.s.cfg.Timing.NATSLost)
		if p.send(); p.hasLateResponses() {
			t.Error("a silent route counts as slow")
		}
		p.receive(&nats.Msg{Subject: fmt.Sprint(p.inbox, ".", round), Data: raw(&coorddv1.ProbeReply{Name: "n2"})})
		if !p.lost() || !p.hasLateResponses() {
			t.Errorf("after a late response: lost %v, slow %v; want both", p.lost(), p.hasLateResponses())
		}
		if time.Sleep(p.s.cfg.Timing.NATSLost); p.hasLateResponses() {
			t.Error("the route still counts as slow after NATSLost")
		}
	})
}

func TestProberGivesNewMembersTimeToRespond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := offlineProber(raft.Member{ID: 2, Name: "n2"}, raft.Member{ID: 3, Name: "n3"})
		time.Sleep(time.Hour)
		if p.lost() {
			t.Error("members are lost before the first probe")
		}
		p.send()
		time.Sleep(p.s.cfg.Timing.NATSLost - 1)
		if p.lost() {
			t.Error("members are lost before NATSLost has passed")
		}
		time.Sleep(time.Nanosecond)
		if !p.lost() {
			t.Error("members are not lost after NATSLost")
		}
	})
}

func TestReadRequiresConfirmedLeadership(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	b.node.doubts.Store(true)
	sub, inbox := b.Inbox()
	b.send(inbox, "lock.get.x", `{}`)
	b.queued("lock.get.x")
	testenv.Eventually(t, "the read to end", func() bool { return b.s.responder.outstanding.total() == 0 })
	b.node.doubts.Store(false)
	b.request("lock.get.x", `{}`) // any response to the first read has arrived
	b.silent(sub, "of a leader in doubt")
}

// three returns a bench whose node lists two other members, neither of which is running.
func three(t *testing.T) *bench {
	t.Helper()
	return startBench(t, Limits{}, Timing{ProbeInterval: time.Hour}, func(n *fakeNode, _ *Config) {
		n.config.Store(&raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}, {ID: 3, Name: "n3"}}})
	})
}

// A node's connection to its own server stays up even when the routes are down.
func TestProbesTravelThroughPeers(t *testing.T) {
	t.Parallel()
	if names, need := three(t).s.prober.targets(); !slices.Equal(names, []string{"n2", "n3"}) || need != 1 {
		t.Errorf("got targets %v with %d required, want [n2 n3] with 1", names, need)
	}
}

func TestLeaderTransfersToHealthyMember(t *testing.T) {
	t.Parallel()
	p := three(t).s.prober
	if to := p.healthyMember(t.Context(), anyMember); to != 0 {
		t.Errorf("got member %d, whose health is unknown", to)
	}
	p.mu.Lock()
	p.responses["n2"] = probeResponse{at: time.Now().Add(time.Hour)}
	p.responses["n3"] = probeResponse{at: time.Now().Add(time.Hour), healthy: true}
	p.mu.Unlock()
	if to := p.healthyMember(t.Context(), anyMember); to != 3 {
		t.Errorf("got member %d, want the healthy member 3", to)
	}
}
