package service

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
)

// notServingHeader is part of the protocol between releases.
const notServingHeader = "Coordd-Not-Serving"

// In a queue group, a stalled leader that does not know it was deposed would get every second
// request.
func TestLeadersShareNoQueueGroup(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	r := b.s.leadership.Load()
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.subs) < 10 || slices.ContainsFunc(r.subs, func(s *peers.Subscription) bool { return s.Group != "" }) {
		t.Errorf("%d subscriptions, and one is in a group", len(r.subs))
	}
}

// withPeer returns a bench whose node lists a second member, n2, and a subscription to the probes
// for n2. The monitor's loop sends at most one of them; all others are the leader's attempts to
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

// Clients renew their sessions through the other members' servers, so nothing may expire until the
// leader is reachable through them.
func TestExpiryWaitsUntilLeaderIsReachable(t *testing.T) {
	t.Parallel()
	b, probes := withPeer(t)
	testenv.Eventually(t, "several attempts to reach n2", func() bool {
		n, _, _ := probes.Pending()
		return b.s.Serving() || n >= 3 // at least two are from the leader, so one attempt has finished
	})
	if b.s.Serving() {
		t.Error("the leader is serving while unreachable")
	}
}

// The round trip to a distant member can exceed the leader's wait. Here n2 responds to each probe
// only when the next one arrives, that is, after the attempt has timed out.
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
		response, err := b.s.ProbeNode(t.Context(), "n1")
		check(t, err)
		if got := response.Header.Get(notServingHeader); got != want {
			t.Errorf("%s is %q, want %q", notServingHeader, got, want)
		}
	}
}

func TestReadRequiresConfirmedLeadership(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	b.node.doubts.Store(true)
	sub, inbox := b.Inbox()
	b.send(inbox, "lock.get.x", `{}`)
	b.queued("lock.get.x")
	testenv.Eventually(t, "the read to end", func() bool { return b.inFlight() == 0 })
	b.node.doubts.Store(false)
	b.request("lock.get.x", `{}`) // any response to the first read has arrived
	b.silent(sub, "of a leader in doubt")
}
