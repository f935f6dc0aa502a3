package daemon_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

// natsClient is a NATS connection for checking permissions.
type natsClient struct {
	t  *testing.T
	nc *nats.Conn
}

func dialNATS(t *testing.T, url string, opts ...nats.Option) *natsClient {
	t.Helper()
	nc, err := nats.Connect(url, append(opts, nats.Timeout(nodetest.RequestTimeout), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), client.PrivateInbox)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return &natsClient{t, nc}
}

// rejected reports whether the server rejected the last operation. The server responds in order, so
// a rejection arrives before the response to the flush.
func (g *natsClient) rejected(what, subject string) bool {
	g.t.Helper()
	if err := g.nc.FlushTimeout(nodetest.RequestTimeout); err != nil {
		g.t.Fatal(err)
	}
	err := g.nc.LastError()
	return err != nil && strings.Contains(err.Error(), fmt.Sprintf("%s to %q", what, subject))
}

func (g *natsClient) mayPublish(subject string) bool {
	g.t.Helper()
	if err := g.nc.Publish(subject, []byte(`{"nonsense":1}`)); err != nil {
		g.t.Fatal(err)
	}
	return !g.rejected("Publish", subject)
}

func (g *natsClient) maySubscribe(subject string) bool {
	g.t.Helper()
	sub, err := g.nc.SubscribeSync(subject)
	if err != nil {
		g.t.Fatal(err)
	}
	defer func() { _ = sub.Unsubscribe() }()
	return !g.rejected("Subscription", subject)
}

// responds reports whether coordd responds on a subject. The request is invalid for every verb, so
// it has no effect.
func (g *natsClient) responds(subject string) bool {
	g.t.Helper()
	return strings.Contains(string(nodetest.Request(g.t, g.nc, subject, `{"nonsense":1}`).Data), "BAD_REQUEST")
}

// checkNamespaces checks the permissions on every subject of the protocol. a has access to
// namespace a, and operator to the operator verbs.
func checkNamespaces(t *testing.T, a, operator *natsClient) {
	t.Helper()
	seen := map[verb.SubjectKind]int{}
	for _, s := range verb.Subjects() {
		seen[s.Kind]++
		ours, theirs := s.In("a", "x"), s.In("b", "x")
		hears := s.Kind == verb.SubjectEvents || s.Kind == verb.SubjectWatch
		switch s.Kind {
		case verb.SubjectCommand, verb.SubjectRead:
			if !a.responds(ours) {
				t.Errorf("no response on %s", ours)
			}
		case verb.SubjectOperator, verb.SubjectStatus:
			if name := strings.ReplaceAll(ours, ".x.status", ".n1.status"); !operator.responds(name) {
				t.Errorf("no response to an operator on %s", name)
			}
			fallthrough
		default:
			if a.mayPublish(ours) {
				t.Errorf("a client may publish on %s", ours)
			}
		}
		if theirs != ours && a.mayPublish(theirs) {
			t.Errorf("a client of another namespace may publish on %s", theirs)
		}
		for subject, may := range map[string]bool{ours: hears, s.All("a"): hears, theirs: false, s.All("b"): false, s.All("*"): false} {
			if theirs == ours {
				may = false
			}
			if a.maySubscribe(subject) != may {
				t.Errorf("a client of a can subscribe to %s: %v", subject, !may)
			}
		}
	}
	if seen[verb.SubjectCommand] < 25 || seen[verb.SubjectRead] < 12 || seen[verb.SubjectOperator] < 10 || len(seen) != 8 {
		t.Errorf("subjects by kind: %v", seen)
	}
	if members := "coord.cluster.v1.members"; !operator.maySubscribe(members) || operator.mayPublish(members) {
		t.Errorf("an operator must be able to subscribe to %s, but not to publish", members)
	}
	for _, subject := range []string{">", "*.>", "coord.>", "coord.v1.>", "coord.v1.*.evt.>", "coord.v1.*.watch.>", "coord.v1.a.>", "$SRV.>", "_INBOX.>", "_INBOX.b.>",
		"_INBOX.coordd.>", "_INBOX.*"} {
		if a.maySubscribe(subject) {
			t.Errorf("a client of a can subscribe to %s", subject)
		}
	}
	for _, subject := range []string{"$SRV.PING", "_INBOX.b.1", "_INBOX.a.1", "anything"} {
		if a.mayPublish(subject) {
			t.Errorf("a client of a may publish on %s", subject)
		}
	}
}

// checkForgery tries to forge events by using an event subject as the reply subject. A client tries
// its own and another namespace's subject. An operator, which may request node status but has no
// namespace, tries both.
func checkForgery(t *testing.T, a, b, operator *natsClient) {
	t.Helper()
	var subs []*nats.Subscription
	for g, subject := range map[*natsClient]string{a: "coord.v1.a.evt.1", b: "coord.v1.b.evt.1"} {
		sub, err := g.nc.SubscribeSync(subject)
		if err != nil {
			t.Fatal(err)
		}
		subs = append(subs, sub)
		if g.rejected("Subscription", subject) {
			t.Fatalf("cannot subscribe to %s", subject)
		}
		if err := a.nc.PublishRequest("coord.v1.a.lock.get.x", subject, []byte(`{}`)); err != nil {
			t.Fatal(err)
		}
		for _, status := range []string{"$SRV.PING", "$SRV.INFO.coordd", "$SRV.STATS", "coord.cluster.v1.status", "coord.node.v1.n1.status"} {
			if err := operator.nc.PublishRequest(status, subject, nil); err != nil {
				t.Fatal(err)
			}
			// This response follows that of the previous request.
			if _, err := operator.nc.Request(status, nil, nodetest.RequestTimeout); err != nil {
				t.Errorf("%s: %v", status, err)
			}
		}
	}
	for range 3 { // responses arrive in order
		if !a.responds("coord.v1.a.lock.get.x") || !b.responds("coord.v1.b.lock.get.x") {
			t.Fatal("no response")
		}
	}
	for _, sub := range subs {
		if n, _, err := sub.Pending(); n > 0 || err != nil {
			t.Errorf("%d events were forged on %s: %v", n, sub.Subject, err)
		}
	}
}

const threeUsers = `
users:
  - {user: a, password: pa, namespaces: [a]}
  - {user: b, password: pb, namespaces: [b]}
  - {user: ops, password: po, admin: true}
`

// TestNamespaceConfinesClient covers every subject of the protocol.
func TestNamespaceConfinesClient(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	cfg.NATSUsers = nodetest.UsersFile(t, threeUsers)
	r := nodetest.Start(t, cfg)
	nodetest.WaitLeader([]*nodetest.Node{r})
	url := "nats://" + r.Config().NATSListen
	a, b := dialNATS(t, url, nats.UserInfo("a", "pa")), dialNATS(t, url, nats.UserInfo("b", "pb"))
	checkNamespaces(t, a, dialNATS(t, url, nats.UserInfo("ops", "po")))
	checkForgery(t, a, b, dialNATS(t, url, nats.UserInfo("ops", "po")))
	for _, opts := range [][]nats.Option{nil, {nats.UserInfo("a", "pb")}, {nats.UserInfo("coordd", "")}} {
		if nc, err := nats.Connect(url, opts...); err == nil {
			nc.Close()
			t.Error("a client without a valid password was accepted")
		}
	}
}
