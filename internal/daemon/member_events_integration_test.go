//go:build integration

package daemon_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/encoding/protojson"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/client"
)

func eventLine(e *coorddv1.MemberEvent) []byte {
	return []byte(" " + e.GetKind().String() + " " + e.GetName() + ";")
}

// watchMembers records a client's membership events until the test ends. It returns after the first
// event.
func watchMembers(r *nodetest.Node, c *client.Client) *nodetest.LogBuffer {
	t, seen, ended := r.T, &nodetest.LogBuffer{}, make(chan struct{})
	go func() {
		defer close(ended)
		// A short timeout may expire under load.
		for seen.String() == "" && t.Context().Err() == nil {
			for e, err := range c.Operator().WatchMembers(t.Context()) {
				if err == nil {
					_, _ = seen.Write(eventLine(e))
				} else if seen.String() != "" && !errors.Is(err, context.Canceled) {
					t.Errorf("the watch ended: %v", err)
				}
			}
		}
	}()
	t.Cleanup(func() { <-ended; t.Logf("watched:%s", seen) })
	testenv.Eventually(t, "the present state", func() bool { return strings.HasPrefix(seen.String(), " STATE ;") })
	return seen
}

// expectEvents calls do, then waits for the given events in order.
func expectEvents(r *nodetest.Node, seen *nodetest.LogBuffer, do func(), events ...string) {
	r.T.Helper()
	from := len(seen.String())
	do()
	testenv.Eventually(r.T, strings.Join(events, ", "), func() (found bool) {
		rest := seen.String()[from:]
		for _, e := range events {
			if _, rest, found = strings.Cut(rest, " "+e+";"); !found {
				break
			}
		}
		return found
	})
}

// succeed retries an operator request until it succeeds. The leader rejects it as busy while
// another change is in progress.
func succeed(r *nodetest.Node, verb, body string) {
	testenv.Eventually(r.T, verb, func() bool {
		e, _ := nodetest.Admin(r, verb, body)["error"].(map[string]any)
		// An earlier attempt succeeded.
		return e == nil || e["code"] == coorddv1.CodeNotFound || e["code"] == coorddv1.CodeMemberExists
	})
}

// TestMemberEventsOverClientAndHTTP watches a cluster with the Go client and over HTTP while
// members join and leave and the leader changes.
func TestMemberEventsOverClientAndHTTP(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	nodes := nodetest.StartAll(t, cfgs)
	old := nodetest.WaitLeader(nodes)
	here, name := nodetest.Without(nodes, old)[0], old.Config().Name
	testenv.Eventually(t, "all are ready", func() bool { return strings.Contains(here.Do("GET /members/state").Body, `"ready":["n1","n2","n3"]`) })
	seen := watchMembers(here, connect(t, "nats://"+here.Config().NATSListen, "default"))
	stream, ended := &nodetest.EventReader{Path: "/members/events"}, make(chan struct{})
	go func() {
		defer close(ended)
		for n := 0; n == 0 && t.Context().Err() == nil; n, _ = stream.Last() {
			_ = stream.Follow(here, make(chan struct{})) // returns when the test ends
		}
	}()
	t.Cleanup(func() { <-ended })
	sent := func(kind, name string) {
		testenv.Eventually(t, kind+" over HTTP", func() bool {
			return slices.ContainsFunc(stream.Events(), func(e nodetest.Event) bool { return e.Kind == kind && e.Data.Name == name })
		})
	}
	sent("STATE", "")

	old.Stop()
	testenv.Eventually(t, "its silence", func() bool {
		all := seen.String()
		return strings.LastIndex(all, " UNREACHABLE "+name) > strings.LastIndex(all, " REACHABLE "+name)
	})
	sent("UNREACHABLE", name)
	expectEvents(here, seen, func() { nodetest.Start(t, cfgs[slices.Index(nodes, old)]) }, "REACHABLE "+name, "READY "+name)

	cfg := nodetest.WithElections(nodetest.SingleConfig(t, "n4"))
	cfg.PeerListen, cfg.Join = nodetest.FreeAddr(t), []string{here.Config().PeerListen}
	var n4 *nodetest.Node
	expectEvents(here, seen, func() { n4 = nodetest.Start(t, cfg) }, "JOINED n4", "READY n4")
	if !n4.Raft().Status().Ready {
		t.Error("n4 was reported ready too early")
	}
	sent("READY", "n4")
	testenv.Eventually(t, "n4 leads", func() bool {
		nodetest.Admin(here, "leader.transfer", `{"to":"n4"}`)
		return strings.Contains(seen.String(), " LEADER n4;")
	})
	// n4 cannot report this itself.
	expectEvents(here, seen, func() { succeed(here, "member.remove", `{"name":"n4"}`) }, "LEFT n4")
	sent("LEFT", "n4")
	if all := seen.String(); strings.Count(all, " JOINED ") != 1 || strings.Count(all, " LEFT ") != 1 {
		t.Errorf("duplicate events:%s", all)
	}
}

// TestMemberEventsArePublished subscribes without polling, on a cluster whose leader cannot change.
func TestMemberEventsArePublished(t *testing.T) {
	t.Parallel()
	url := nodetest.StartExternalNATS(t, nodetest.FreeAddr(t), server.Options{}).ClientURL()
	nc, seen := dialNATS(t, url).nc, &nodetest.LogBuffer{}
	_, err := nc.Subscribe("blue.coord.cluster.v1.members", func(m *nats.Msg) {
		if e := new(coorddv1.MemberEvent); protojson.Unmarshal(m.Data, e) == nil {
			_, _ = seen.Write(eventLine(e))
		}
	})
	if err = errors.Join(err, nc.Flush()); err != nil {
		t.Fatal(err)
	}
	first, second := nodetest.WithElections(nodetest.ExternalConfig(t, "n1", url, "blue")), nodetest.WithElections(nodetest.ExternalConfig(t, "n2", url, "blue"))
	first.PeerListen, second.PeerListen = nodetest.FreeAddr(t), nodetest.FreeAddr(t)
	second.Cluster, second.Join = first.Cluster, []string{first.PeerListen}
	r := nodetest.Start(t, first)
	r.WaitReady()
	testenv.Eventually(t, "the leader", func() bool { return strings.HasPrefix(seen.String(), " LEADER n1;") })
	change := func(what string, done int) func() {
		return func() {
			testenv.Eventually(t, what, func() bool { s := r.Do(what).Status; return s == 200 || s == done })
		}
	}
	expectEvents(r, seen, change("POST /members?name=n2&learner=true&address="+second.PeerListen, 409), "JOINED n2")
	var n2 *nodetest.Node
	expectEvents(r, seen, func() { n2 = nodetest.Start(t, second) }, "REACHABLE n2", "READY n2")
	n2.Stop()
	testenv.Eventually(t, "its silence", func() bool { return strings.HasSuffix(seen.String(), " UNREACHABLE n2;") })
	expectEvents(r, seen, change("DELETE /members/n2", 404), "LEFT n2")
}

// TestMemberWatchWorksWithoutEventSubject uses a NATS server that denies the event subject, so that
// every event is lost.
func TestMemberWatchWorksWithoutEventSubject(t *testing.T) {
	t.Parallel()
	deny := &server.SubjectPermission{Deny: []string{"coord.cluster.v1.members"}}
	url := nodetest.StartExternalNATS(t, nodetest.FreeAddr(t), server.Options{NoAuthUser: "all",
		Users: []*server.User{{Username: "all", Permissions: &server.Permissions{Publish: deny, Subscribe: deny}}}}).ClientURL()
	cfg := nodetest.WithElections(nodetest.ExternalConfig(t, "n1", url, ""))
	cfg.PeerListen = nodetest.FreeAddr(t)
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	hasty, err := client.New(dialNATS(t, url).nc, client.WithTimeout(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = hasty.Close() })
	seen, c := watchMembers(r, hasty), connect(t, url, "default")
	expectEvents(r, seen, func() {
		if _, err := c.Operator().AddMember(t.Context(), &coorddv1.MemberAddRequest{Name: "n2", Address: nodetest.FreeAddr(t), Learner: true}); err != nil {
			t.Fatal(err)
		}
	}, "JOINED n2")
	useAll(t, c)
	_ = c.Close()
	testenv.Eventually(t, "a log message", func() bool { return strings.Contains(r.Log.String(), "lacks a permission") })
	if log := r.Log.String(); strings.Count(log, "lacks a permission") != 1 || strings.Contains(log, "NATS permission denied") {
		t.Error("the node logged the missing permission as an error")
	}
	r.Stop()
	testenv.Eventually(t, "no leader", func() bool { return strings.HasSuffix(seen.String(), " NO_LEADER ;") })
	nodetest.Start(t, cfg)
	testenv.Eventually(t, "the leader", func() bool { return strings.HasSuffix(seen.String(), " LEADER n1;") })
}
