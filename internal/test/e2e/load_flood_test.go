//go:build load

package e2e

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

var flagFlood = flag.Duration("load.flood", 2*time.Second, "how long a client sends each kind of request without waiting")

// TestLoadFlood makes one client send requests without waiting for responses, and compares another
// client's latency with the idle baseline.
func TestLoadFlood(t *testing.T) {
	const maxFloodExtension = 5 * time.Second
	c := startLoadCluster(t, *flagElection)
	w := newWorkload(c, 1000)
	w.during(1, func(ctx context.Context) {
		w.waitFor(100)
		measure := func(what string, flood func(context.Context) (sent int)) {
			term, from := w.term(), time.Now()
			flooding, stop := context.WithTimeout(ctx, *flagFlood+maxFloodExtension)
			// A short flood continues until the other client has a grant, which gives a latency.
			go func() {
				defer stop()
				for pause(flooding, *flagFlood); flooding.Err() == nil && w.servedSince(from) == 0; {
					pause(flooding, 10*time.Millisecond)
				}
			}()
			sent := flood(flooding)
			t.Logf("%-24s %8d sent in %.1f s; %s", what, sent, time.Since(from).Seconds(), w.latencies(from, time.Now()))
			if n := w.term() - term; n > 0 { // a flood must not cause an election
				t.Errorf("%s: %d elections", what, n)
			}
		}
		measure("nothing", func(ctx context.Context) int { <-ctx.Done(); return 0 })
		for _, verb := range []string{"lock.get", "lock.list", "id.next", "lock.acquire", "malformed"} {
			leader := c.waitLeader(nil)
			measure(verb+", leader's server", func(ctx context.Context) int { return floodRequests(ctx, t, leader, verb, false) })
			measure(verb+", another's", func(ctx context.Context) int { return floodRequests(ctx, t, c.Others(leader)[0], verb, false) })
		}
	})
	t.Logf("the largest node uses %d MiB", max(residentMiB(c.Members[0]), residentMiB(c.Members[1]), residentMiB(c.Members[2])))
}

// term returns the highest term that any node reports.
func (c *cluster) term() (term uint64) {
	for _, nd := range c.Members {
		term = max(term, uint64(nd.Metric("coordd_term")))
	}
	return term
}

// floodRequests sends one kind of request to a node's NATS server until ctx is done, and returns the
// number sent. A crowd has its own namespace and thousands of inboxes.
func floodRequests(ctx context.Context, t *testing.T, to *node, verb string, crowd bool) (sent int) {
	l := dialLoad(t, clusterOf(t, to.Profile, to.Binary, to))
	defer l.nc.Close()
	l.open(1, loadTTL)
	prefix := "coord.v1.default."
	if crowd {
		prefix = "coord.v1.crowd."
	}
	subject, body := prefix+verb+".x", []byte("{}")
	switch verb {
	case "malformed": // rejected at once, so it never counts as in flight
		subject, body = prefix+"lock.get.x", []byte(`{"unknown":1}`)
	case "lock.list":
		subject = prefix + verb
	case "id.next":
		body = []byte(`{"format":"uuid"}`)
	}
	inbox := l.nc.NewInbox()
	if _, err := l.nc.Subscribe(inbox, func(*nats.Msg) {}); err != nil {
		t.Fatal(err)
	}
	for ; ctx.Err() == nil; sent++ {
		if verb == "lock.acquire" {
			seq := uint64(sent + 1)
			body, _ = proto.Marshal(&coorddv1.LockAcquireRequest{Session: l.sessions[0], Secret: loadSecret, Seq: seq, Ack: seq})
		}
		if crowd {
			inbox = fmt.Sprintf("_INBOX.client%d.1", sent%4096)
		}
		if err := l.nc.PublishRequest(subject, inbox, body); err != nil {
			t.Errorf("%s: after %d: %v", verb, sent, err)
			break
		}
	}
	return sent
}

// TestLoadCrowdFlood floods the leader from so many clients that none reaches its own limit. The leader
// must keep responding to another namespace, also for the verbs that share an intake with the flood.
func TestLoadCrowdFlood(t *testing.T) {
	const maxGoroutines = 1000
	c := startLoadCluster(t, 2*time.Second)
	for _, verbs := range [][2]string{{"lock.acquire", "lock.release"}, {"lock.get", "lock.why"}} {
		leader := c.waitLeader(nil)
		l := dialLoad(t, clusterOf(t, leader.Profile, leader.Binary, leader))
		flooding, stop := context.WithTimeout(t.Context(), *flagFlood)
		var requests sync.WaitGroup
		var sent, lost atomic.Int64
		var goroutines float64
		requests.Go(func() { floodRequests(flooding, t, leader, verbs[0], true) })
		requests.Go(func() {
			for ; flooding.Err() == nil; pause(flooding, 100*time.Millisecond) {
				goroutines = max(goroutines, leader.Metric("go_goroutines"))
			}
		})
		for ; flooding.Err() == nil; pause(flooding, 5*time.Millisecond) {
			verb := verbs[sent.Add(1)%2]
			requests.Go(func() {
				// An error response counts too.
				if _, err := l.nc.Request("coord.v1.default."+verb+".y", []byte("{}"), 5*time.Second); err != nil {
					lost.Add(1)
				}
			})
		}
		requests.Wait()
		stop()
		t.Logf("%s: %d of %d requests had no response; the leader had up to %.0f goroutines and uses %d MiB",
			verbs[0], lost.Load(), sent.Load(), goroutines, residentMiB(leader))
		if lost.Load() > sent.Load()/2 {
			t.Errorf("a flood of %s left %d of %d requests without a response, want at most half",
				verbs[0], lost.Load(), sent.Load())
		}
		if goroutines > maxGoroutines {
			t.Errorf("a flood of %s started %.0f goroutines, want at most %d", verbs[0], goroutines, maxGoroutines)
		}
	}
}
