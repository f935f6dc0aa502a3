package service_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/service"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/inproc"
)

// Expiry pauses while the external NATS server is down, and the leader recovers automatically when
// it returns.
func TestExternalNATSRestart(t *testing.T) {
	t.Parallel()
	addr := testenv.Addresses(t, 1)[0]
	var err error
	var outside *natsserver.Server
	start := func() {
		if outside, err = natsserver.Start(natsserver.Config{Name: "outside", ClusterName: "outside", Listen: addr}); err != nil {
			t.Fatal(err)
		}
	}
	stop := func() {
		if err := outside.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	}
	start()
	t.Cleanup(func() { stop() })
	conn, err := natsserver.Dial(t.Context(), "nats://"+addr, natsserver.ConnOptions{Name: "n1", Options: []nats.Option{nats.FlusherTimeout(testenv.Timeout)}})
	testenv.Must(t, err)
	t.Cleanup(conn.Close)
	c := inproc.New(t, inproc.Config{Service: func(_ *inproc.Cluster, sc *service.Config) {
		sc.Conn, sc.Interest, sc.ExternalNATS = conn, nil, true
		sc.Timing = service.Timing{ProbeInterval: 20 * time.Millisecond, NATSLost: 300 * time.Millisecond}
	}})
	leader, err := c.Leader()
	testenv.Must(t, err)
	s := leader.Service
	_, fields := service.Connect(t, outside.ClientURL()).Session()
	stop()
	testenv.Eventually(t, "expiry to stop", func() bool { return !s.Serving() && !s.NATSHealthy() })
	start()
	testenv.Eventually(t, "service again", s.Serving)
	service.Connect(t, outside.ClientURL()).OK(base+"session.keepalive", `{`+fields+`}`)
}

// On an external NATS server, a node must learn the leader's commit latency, and when another member
// stopped.
func TestExternalNATSMembersObserveEachOther(t *testing.T) {
	t.Parallel()
	external, err := natsserver.Start(natsserver.Config{Name: "external", ClusterName: "external", Listen: testenv.Addresses(t, 1)[0]})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, external.Stop(context.Background())) })
	c := inproc.New(t, inproc.Config{Members: 3, Service: func(_ *inproc.Cluster, sc *service.Config) {
		conn, err := natsserver.Dial(t.Context(), external.ClientURL(), natsserver.ConnOptions{Name: sc.Name})
		testenv.Must(t, err)
		t.Cleanup(conn.Close)
		sc.Conn, sc.Connect, sc.Interest, sc.ExternalNATS = conn, nil, nil, true
		sc.Timing.ProbeInterval = 20 * time.Millisecond
	}})
	leader, err := c.Leader()
	testenv.Must(t, err)
	observer, stopped := c.Others(leader)[0], c.Others(leader)[1]
	u := service.Connect(t, external.ClientURL())
	u.Failover = true
	testenv.Eventually(t, "a follower to report the commit latency", func() bool {
		u.Session()
		observer.Service.EndActivityStep()
		for _, sample := range u.OK("coord.node.v1."+observer.Name+".status", `{"activity":true}`).Object("activity").List("samples") {
			if sample.Str("commit_p99") != "0s" {
				return true
			}
		}
		return false
	})
	seenAfter := func(m *inproc.Member, after time.Time) bool {
		at, exact := observer.Service.LastSeen(m.Name)
		return exact && at.After(after)
	}
	running := time.Now()
	testenv.Eventually(t, "a sighting", func() bool { return seenAfter(stopped, running) })
	testenv.Must(t, stopped.Stop())
	later := time.Now().Add(time.Second)
	testenv.Eventually(t, "a later sighting of the leader", func() bool { return seenAfter(leader, later) })
	if seenAfter(stopped, later) || !seenAfter(stopped, running) {
		t.Error("the last sighting of the stopped member is not the time at which it stopped")
	}
}
