package client

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service"
	"github.com/coordd/coordd/internal/test/testenv/inproc"
	"github.com/coordd/coordd/pkg/raft/node"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(stopping{m}, goleak.IgnoreTopFunction("github.com/golang/glog.(*fileSink).flushDaemon"))
}

// stopping runs the tests and then stops the examples' shared server.
type stopping struct{ m *testing.M }

func (s stopping) Run() int {
	code := s.m.Run()
	StopExamples()
	return code
}

// StopExamples is set by the first example that runs.
var StopExamples = func() {}

// Rig is a one-member cluster in this process, behind a relay that delays, drops or duplicates
// messages.
type Rig struct {
	member *inproc.Member

	front *server.Server // where clients connect
	out   *nats.Conn     // relay, clients' side
	in    *nats.Conn     // relay, service's side
	wg    sync.WaitGroup

	mu       sync.Mutex
	script   func(Message) Fate
	seen     []Message
	stopped  bool
	commands *nats.Subscription
}

// Message is a message seen by the relay.
type Message struct {
	Verb  string // a verb such as lock.acquire or batch; evt for events, watch for transitions
	Name  string // encoded name, or the session ID of an event
	Body  []byte
	Event *coorddv1.Event // set for evt
}

// Fate is the fault that the relay applies to a message. The zero value forwards it unchanged.
type Fate struct {
	DropRequest  bool            // drop the request
	DropReply    bool            // execute the request, but drop the response
	Refuse       string          // reject with this code without executing
	Throttle     time.Duration   // with Refuse, the pause of the rate limit
	Answer       proto.Message   // respond with this message without executing
	NoResponders bool            // respond with "no responders"
	Twice        bool            // duplicate the request and its response
	Delay        time.Duration   // delay the response or event
	Hold         <-chan struct{} // hold the response until this channel is ready
}

// newRig starts a rig without sockets, which can run in [bubble].
func newRig(t testing.TB) *Rig {
	t.Helper()
	return startRig(t, startNATS(t, &server.Options{}), true, 5*time.Millisecond)
}

// newTCPRig starts a rig that listens on the loopback, for benchmarks and integration tests.
func newTCPRig(t testing.TB) *Rig {
	t.Helper()
	return startRig(t, listenNATS(t, &server.Options{}), false, 5*time.Millisecond)
}

func startRig(t testing.TB, front *server.Server, noListen bool, keepaliveWindow time.Duration) *Rig {
	t.Helper()
	const electionTimeout = 40 * time.Millisecond
	cluster := inproc.New(t, inproc.Config{
		NoListen: noListen,
		Node: func(c *node.Config) {
			c.ElectionTimeoutMin, c.ElectionTimeoutMax = electionTimeout/2, electionTimeout
			c.CheckQuorum, c.HeartbeatThreshold, c.DriftBound = false, 0.5, 1.1
		},
		Service: func(_ *inproc.Cluster, c *service.Config) {
			c.ElectionTimeoutMax, c.Timing.KeepaliveWindow = electionTimeout, keepaliveWindow
		},
	})
	// Until the leader serves, it rejects operator requests and resends events.
	leader, err := cluster.Leader()
	check(t, err)
	r := &Rig{member: leader, front: front}
	if noListen {
		r.in = dialNATS(t, leader.InProcess)
	} else {
		r.in, err = leader.Server.Connect(natsserver.ConnOptions{Name: "relay"})
		check(t, err)
		t.Cleanup(r.in.Close)
	}
	r.out = dialNATS(t, front, nats.NoEcho())
	t.Cleanup(r.stop)
	check(t, r.subscribe())
	return r
}

func (r *Rig) subscribe() error {
	if err := r.Listen(); err != nil {
		return err
	}
	if _, err := r.out.Subscribe(subjects.ClusterStatus, r.status); err != nil {
		return err
	}
	if _, err := r.in.Subscribe("coord.v1.*.evt.*", r.event); err != nil {
		return err
	}
	if err := r.in.Flush(); err != nil {
		return err
	}
	return r.out.Flush()
}

// URL returns the address of a rig created by [newTCPRig].
func (r *Rig) URL() string { return r.front.ClientURL() }

// Listen subscribes to commands, as a new leader does.
func (r *Rig) Listen() (err error) {
	if r.commands, err = r.out.Subscribe("coord.v1.>", r.command); err != nil {
		return err
	}
	return r.out.Flush()
}

// RelayWatches starts forwarding lock transitions. It is opt-in to save work in other tests.
func (r *Rig) RelayWatches() error {
	if _, err := r.in.Subscribe("coord.v1.*.watch.*", r.event); err != nil {
		return err
	}
	return r.in.Flush()
}

// newWatchRig starts a rig that relays transitions.
func newWatchRig(t testing.TB) *Rig {
	t.Helper()
	r := newRig(t)
	if err := r.RelayWatches(); err != nil {
		t.Fatal(err)
	}
	return r
}

// Silence unsubscribes from commands, so that clients see no leader.
func (r *Rig) Silence() error {
	if err := r.commands.Unsubscribe(); err != nil {
		return err
	}
	return r.out.Flush()
}

// stop waits for the messages in flight.
func (r *Rig) stop() {
	r.mu.Lock()
	r.stopped = true
	r.mu.Unlock()
	r.wg.Wait()
}

func (r *Rig) spawn(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.stopped {
		r.wg.Go(f)
	}
}

// Script sets the function that chooses each message's fate. nil forwards everything.
func (r *Rig) Script(f func(Message) Fate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.script = f
}

// Seen returns the messages of a verb that the relay has received.
func (r *Rig) Seen(verb string) (out []Message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.seen {
		if m.Verb == verb {
			out = append(out, m)
		}
	}
	return out
}

func (r *Rig) fate(m Message) Fate {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seen = append(r.seen, m)
	if r.script == nil {
		return Fate{}
	}
	return r.script(m)
}

// command relays one request in its own goroutine, so that a delay does not block others.
func (r *Rig) command(m *nats.Msg) {
	parts := strings.SplitN(m.Subject, ".", 6) // coord v1 ns verb verb name
	msg := Message{Verb: parts[3], Body: m.Data}
	if msg.Verb != "batch" {
		msg.Verb += "." + parts[4]
	}
	if len(parts) == 6 {
		msg.Name = parts[5]
	}
	f := r.fate(msg)
	r.spawn(func() { r.relay(m, f) })
}

func (r *Rig) relay(m *nats.Msg, f Fate) {
	switch {
	case f.DropRequest:
		return
	case f.NoResponders:
		_ = r.out.PublishMsg(&nats.Msg{Subject: m.Reply, Header: nats.Header{"Status": {"503"}}})
		return
	case f.Answer != nil:
		body, _ := proto.Marshal(f.Answer)
		if f.Hold != nil {
			<-f.Hold
		}
		_ = r.out.Publish(m.Reply, body)
		return
	case f.Refuse != "":
		e := coorddv1.NewError(f.Refuse, "")
		if f.Throttle > 0 {
			e.Details.ExpiresIn = durationpb.New(f.Throttle)
			e = verb.WithReason(e, verb.ReasonRateLimit)
		}
		body, _ := proto.Marshal(&coorddv1.ErrorReply{Error: e})
		_ = r.out.PublishMsg(&nats.Msg{Subject: m.Reply, Data: body, Header: nats.Header{
			coorddv1.ErrorHeader: {e.Message}, coorddv1.ErrorCodeHeader: {fmt.Sprint(e.Number)}}})
		return
	}
	for range 1 + map[bool]int{true: 1}[f.Twice] {
		reply, err := r.in.RequestMsg(&nats.Msg{Subject: m.Subject, Data: m.Data, Header: m.Header}, time.Minute)
		if f.DropReply {
			continue
		}
		time.Sleep(f.Delay)
		if f.Hold != nil {
			<-f.Hold
		}
		if err != nil {
			if err == nats.ErrNoResponders {
				_ = r.out.PublishMsg(&nats.Msg{Subject: m.Reply, Header: nats.Header{"Status": {"503"}}})
			}
			continue
		}
		_ = r.out.PublishMsg(&nats.Msg{Subject: m.Reply, Data: reply.Data, Header: reply.Header})
	}
}

func (r *Rig) status(m *nats.Msg) { _ = r.out.Publish(m.Reply, nil) }

func (r *Rig) event(m *nats.Msg) {
	parts := strings.Split(m.Subject, ".")
	msg := Message{Verb: parts[3], Name: parts[len(parts)-1], Body: m.Data}
	if msg.Verb == "evt" {
		msg.Event = new(coorddv1.Event)
		_ = unmarshal(m.Data, msg.Event)
	}
	f := r.fate(msg)
	if f.DropReply || f.DropRequest {
		return
	}
	r.spawn(func() {
		time.Sleep(f.Delay)
		if f.Hold != nil {
			<-f.Hold
		}
		for range 1 + map[bool]int{true: 1}[f.Twice] {
			_ = r.out.Publish(m.Subject, m.Data)
		}
	})
}

// connect returns a client that is closed when the test ends.
func (r *Rig) connect(t testing.TB, opts ...Option) *Client {
	t.Helper()
	return connectTo(t, r.front, opts...)
}
