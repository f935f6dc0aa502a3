//go:build load

package e2e

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

const (
	loadTTL = 15 * time.Second
	// loadRequestTimeout is how long a client waits for a response before retrying. A dead leader
	// never responds, and sessions must be renewed in time.
	loadRequestTimeout = 2 * time.Second
)

var loadSecret = []byte("0123456789abcdef")

// loadConn is one connection with many sessions. It uses protobuf directly, without pkg/client.
type loadConn struct {
	t        *testing.T
	nc       *nats.Conn
	sessions []uint64

	renewed, rejected atomic.Int64 // keepalives
}

func dialLoad(t *testing.T, c *cluster) *loadConn {
	t.Helper()
	nc, err := connectOperator(c.Profile, c.NATSURLs())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return &loadConn{t: t, nc: nc}
}

// request retries a request until it gets a response, which must be successful.
func (l *loadConn) request(subject string, request, reply proto.Message) {
	body, err := proto.Marshal(request)
	if err != nil {
		l.t.Error(err)
	}
	var msg *nats.Msg
	if err := testenv.Poll("a reply to "+subject, func() (err error) {
		msg, err = l.nc.Request("coord.v1.default."+subject, body, loadRequestTimeout)
		return err
	}); err != nil {
		l.t.Error(err)
		return
	}
	if code := msg.Header.Get(coorddv1.ErrorCodeHeader); code != "" || proto.Unmarshal(msg.Data, reply) != nil {
		l.t.Errorf("%s: %s", subject, code)
	}
}

// batch sends n commands in one message, with sequence numbers starting at seq. command returns the
// name and body of the i-th one.
func (l *loadConn) batch(session, seq uint64, verb string, n int, command func(i int) (name string, body proto.Message)) []*coorddv1.BatchResult {
	m := &coorddv1.BatchRequest{Session: session, Secret: loadSecret, Ack: seq}
	for i := range n {
		name, body := command(i)
		raw, err := proto.Marshal(body)
		if err != nil {
			l.t.Error(err)
		}
		m.Commands = append(m.Commands, &coorddv1.BatchCommand{Seq: seq + uint64(i), Verb: verb, Name: name, Raw: raw})
	}
	var reply coorddv1.BatchReply
	l.request("batch", m, &reply)
	return reply.Results
}

// parallel runs f for 0 to n − 1, with up to 50 goroutines.
func parallel(n int, f func(i int)) {
	var wg sync.WaitGroup
	var next atomic.Int64
	for range min(n, 50) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				f(i)
			}
		})
	}
	wg.Wait()
}

// open opens n sessions.
func (l *loadConn) open(n int, ttl time.Duration) {
	l.t.Helper()
	l.sessions = make([]uint64, n)
	parallel(n, func(i int) {
		var r coorddv1.SessionOpenReply
		l.request("session.open", &coorddv1.SessionOpenRequest{Ttl: durationpb.New(ttl), Secret: loadSecret, Owner: "load"}, &r)
		l.sessions[i] = r.Session
	})
	if l.t.Failed() {
		l.t.FailNow()
	}
}

// renew renews all sessions of the connection with one message.
func (l *loadConn) renew() {
	m := &coorddv1.BatchRequest{}
	for _, id := range l.sessions {
		raw, err := proto.Marshal(&coorddv1.SessionKeepaliveRequest{Session: id, Secret: loadSecret})
		if err != nil {
			l.t.Error(err)
		}
		m.Commands = append(m.Commands, &coorddv1.BatchCommand{Verb: "session.keepalive", Raw: raw})
	}
	var reply coorddv1.BatchReply
	l.request("batch", m, &reply)
	for _, r := range reply.Results {
		if r.Error == nil {
			l.renewed.Add(1)
		} else if l.rejected.Add(1) == 1 {
			l.t.Errorf("keepalive rejected: %s: %s", r.Error.Code, r.Error.Message)
		}
	}
}

// keepAlive renews all sessions until ctx is done, and then once more.
func (l *loadConn) keepAlive(ctx context.Context) {
	for ; ctx.Err() == nil; pause(ctx, loadTTL/4) {
		l.renew()
	}
	l.renew()
}

// latencies summarizes the lock latencies of the workload's clients between two times.
func (w *workload) latencies(from, to time.Time) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var took []time.Duration
	for _, g := range w.served {
		if g.at.After(from) && g.requested.Before(to) {
			took = append(took, g.at.Sub(g.requested))
		}
	}
	if len(took) == 0 {
		w.t.Error("no requests from other clients were measured")
		return ""
	}
	slices.Sort(took)
	share := func(of float64) time.Duration { return took[int(of*float64(len(took)-1))].Round(10 * time.Microsecond) }
	return fmt.Sprintf("%d locks of other clients, p50 %v p99 %v, longest %v", len(took), share(.5), share(.99), share(1))
}
