//go:build integration

package daemon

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
	"github.com/coordd/coordd/pkg/client"
)

func eventLine(e *coorddv1.MemberEvent) []byte {
	return []byte(" " + e.GetKind().String() + " " + e.GetName() + ";")
}

// watchMembers notes a client's events until the test ends. It returns when the first has come.
func watchMembers(r *running, c *client.Client) *lines {
	t, seen, ended := r.t, &lines{}, make(chan struct{})
	go func() {
		defer close(ended)
		for seen.String() == "" && t.Context().Err() == nil { // a busy machine may miss a short time-out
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

// tells does something, and waits for these events after it, in this order.
func (r *running) tells(seen *lines, do func(), events ...string) {
	r.t.Helper()
	from := len(seen.String())
	do()
	testenv.Eventually(r.t, strings.Join(events, ", "), func() (found bool) {
		rest := seen.String()[from:]
		for _, e := range events {
			if _, rest, found = strings.Cut(rest, " "+e+";"); !found {
				break
			}
		}
		return found
	})
}

// succeed sends an operator's verb until it is not refused as busy, which it is while another change is under way.
func succeed(r *running, verb, body string) {
	testenv.Eventually(r.t, verb, func() bool {
		e, _ := admin(r, verb, body)["error"].(map[string]any)
		return e == nil || e["code"] == coorddv1.CodeNotFound || e["code"] == coorddv1.CodeMemberExists // of a repeat
	})
}

// TestEventsOfMembers follows a cluster by the Go client and over HTTP, while members come and go and the leader changes.
func TestEventsOfMembers(t *testing.T) {
	t.Parallel()
	cfgs := staticConfigs(t, 3)
	nodes := runAll(t, cfgs)
	old := leaderOf(nodes)
	here, name := without(nodes, old)[0], old.d.cfg.Name
	testenv.Eventually(t, "all are ready", func() bool { return strings.Contains(here.ask("GET /members/state").body, `"ready":["n1","n2","n3"]`) })
	seen := watchMembers(here, connect(t, "nats://"+here.d.cfg.NATSListen, "default"))
	stream, ended := &reader{path: "/members/events"}, make(chan struct{})
	go func() {
		defer close(ended)
		for n := 0; n == 0 && t.Context().Err() == nil; n, _ = stream.last() {
			_ = stream.read(here, make(chan struct{})) // it ends with the test
		}
	}()
	t.Cleanup(func() { <-ended })
	sent := func(kind, name string) {
		testenv.Eventually(t, kind+" over HTTP", func() bool {
			stream.mu.Lock()
			defer stream.mu.Unlock()
			return slices.ContainsFunc(stream.got, func(e streamed) bool { return e.kind == kind && e.t.Name == name })
		})
	}
	sent("STATE", "")

	old.halt()
	testenv.Eventually(t, "its silence", func() bool {
		all := seen.String()
		return strings.LastIndex(all, " UNREACHABLE "+name) > strings.LastIndex(all, " REACHABLE "+name)
	})
	sent("UNREACHABLE", name)
	here.tells(seen, func() { run(t, cfgs[slices.Index(nodes, old)]) }, "REACHABLE "+name, "READY "+name)

	cfg := withElections(testConfig(t, "n4"))
	cfg.PeerListen, cfg.Join = freeAddr(t), []string{here.d.cfg.PeerListen}
	var n4 *running
	here.tells(seen, func() { n4 = run(t, cfg) }, "JOINED n4", "READY n4")
	if !n4.d.node.Status().Ready {
		t.Error("n4 was called ready before it was")
	}
	sent("READY", "n4")
	testenv.Eventually(t, "n4 leads", func() bool {
		admin(here, "leader.transfer", `{"to":"n4"}`)
		return strings.Contains(seen.String(), " LEADER n4;")
	})
	here.tells(seen, func() { succeed(here, "member.remove", `{"name":"n4"}`) }, "LEFT n4") // which it can't tell itself
	sent("LEFT", "n4")
	if all := seen.String(); strings.Count(all, " JOINED ") != 1 || strings.Count(all, " LEFT ") != 1 {
		t.Errorf("something was told twice:%s", all)
	}
}

// TestTheSubjectOfMembers listens without asking, to a leader that nobody can depose.
func TestTheSubjectOfMembers(t *testing.T) {
	t.Parallel()
	url := startOutside(t, freeAddr(t), server.Options{}).ClientURL()
	nc, seen := visit(t, url).nc, &lines{}
	_, err := nc.Subscribe("blue.coord.cluster.v1.members", func(m *nats.Msg) {
		if e := new(coorddv1.MemberEvent); protojson.Unmarshal(m.Data, e) == nil {
			_, _ = seen.Write(eventLine(e))
		}
	})
	if err = errors.Join(err, nc.Flush()); err != nil {
		t.Fatal(err)
	}
	first, second := withElections(onOutside(t, "n1", url, "blue")), withElections(onOutside(t, "n2", url, "blue"))
	first.PeerListen, second.PeerListen = freeAddr(t), freeAddr(t)
	second.Cluster, second.Join = first.Cluster, []string{first.PeerListen}
	r := run(t, first)
	r.waitReady()
	testenv.Eventually(t, "the leader", func() bool { return strings.HasPrefix(seen.String(), " LEADER n1;") })
	change := func(what string, done int) func() {
		return func() {
			testenv.Eventually(t, what, func() bool { s := r.ask(what).status; return s == 200 || s == done })
		}
	}
	r.tells(seen, change("POST /members?name=n2&learner=true&address="+second.PeerListen, 409), "JOINED n2")
	var n2 *running
	r.tells(seen, func() { n2 = run(t, second) }, "REACHABLE n2", "READY n2")
	n2.halt()
	testenv.Eventually(t, "its silence", func() bool { return strings.HasSuffix(seen.String(), " UNREACHABLE n2;") })
	r.tells(seen, change("DELETE /members/n2", 404), "LEFT n2")
}

// TestMembersAreWatchedWithoutTheirSubject has a NATS that lets nobody use it, so that every event is lost.
func TestMembersAreWatchedWithoutTheirSubject(t *testing.T) {
	t.Parallel()
	deny := &server.SubjectPermission{Deny: []string{"coord.cluster.v1.members"}}
	url := startOutside(t, freeAddr(t), server.Options{NoAuthUser: "all",
		Users: []*server.User{{Username: "all", Permissions: &server.Permissions{Publish: deny, Subscribe: deny}}}}).ClientURL()
	cfg := withElections(onOutside(t, "n1", url, ""))
	cfg.PeerListen = freeAddr(t)
	r := run(t, cfg)
	r.waitReady()
	hasty, err := client.New(visit(t, url).nc, client.WithTimeout(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = hasty.Close() })
	seen, c := watchMembers(r, hasty), connect(t, url, "default")
	r.tells(seen, func() {
		if _, err := c.Operator().AddMember(t.Context(), &coorddv1.MemberAddRequest{Name: "n2", Address: freeAddr(t), Learner: true}); err != nil {
			t.Fatal(err)
		}
	}, "JOINED n2")
	useAll(t, c)
	_ = c.Close()
	testenv.Eventually(t, "a word of it", func() bool { return strings.Contains(r.log.String(), "lacks that permission") })
	if log := r.log.String(); strings.Count(log, "lacks that permission") != 1 || strings.Contains(log, "does not let this node") {
		t.Error("the node makes much of it")
	}
	r.halt()
	testenv.Eventually(t, "no leader", func() bool { return strings.HasSuffix(seen.String(), " NO_LEADER ;") })
	run(t, cfg)
	testenv.Eventually(t, "the leader", func() bool { return strings.HasSuffix(seen.String(), " LEADER n1;") })
}
