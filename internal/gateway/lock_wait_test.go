package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/gateway/hold"
	"github.com/coordd/coordd/internal/test/testenv"
)

// scripted is a gateway for which the test acts as the leader. The test controls the order of
// responses and sends no events.
type scripted struct {
	t      *testing.T
	g      *Gateway
	leader *nats.Subscription
	last   string // verb of the last response
}

func script(t *testing.T) *scripted {
	t.Helper()
	s := &scripted{t: t}
	noBatches := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{subjects.Begin("") + subjects.Client("*", "batch", "")}}}
	srv, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, NoLog: true,
		NoAuthUser: "all", Users: []*server.User{{Username: "all", Permissions: noBatches}}})
	s.check(err)
	srv.Start()
	t.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
	if !srv.ReadyForConnections(testenv.Timeout) {
		t.Fatal("NATS does not start")
	}
	connect := func(_ Login, opts ...nats.Option) (*nats.Conn, error) {
		return nats.Connect("", append(opts, nats.InProcessServer(srv), nats.Timeout(testenv.Timeout))...)
	}
	nc, err := connect(Login{})
	s.check(err)
	t.Cleanup(nc.Close)
	s.leader, err = nc.SubscribeSync(subjects.Begin("") + subjects.ClientPrefix + ">")
	s.check(err)
	s.check(nc.FlushTimeout(testenv.Timeout))
	s.g = New(Config{Connect: connect, Timeout: testenv.Timeout})
	t.Cleanup(s.g.Close)
	return s
}

func (s *scripted) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// wait requests a lock with a key, until ctx is canceled.
func (s *scripted) wait(ctx context.Context) <-chan *httptest.ResponseRecorder {
	response := make(chan *httptest.ResponseRecorder, 1)
	go func() {
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "POST", Base+"/locks/x?wait=1h", nil)
		r.Header.Set(keyHeader, "k")
		s.g.ServeHTTP(w, r)
		response <- w
	}()
	return response
}

// expect returns the next request with the given verb. Any earlier requests must be retries of the
// last one.
func (s *scripted) expect(verb string, into proto.Message) *nats.Msg {
	s.t.Helper()
	for {
		m, err := s.leader.NextMsg(testenv.Timeout)
		switch {
		case err != nil:
			s.t.Fatalf("no %s: %v", verb, err)
		case strings.Contains(m.Subject, "."+verb):
			s.check(readMessage(m.Data, into))
			s.last = verb
			return m
		case !strings.Contains(m.Subject, "."+s.last):
			s.t.Fatalf("%s in place of %s", m.Subject, verb)
		}
	}
}

// expectSilence waits for the gateway's background work to finish, and requires that it sends no
// new requests.
func (s *scripted) expectSilence() {
	s.t.Helper()
	s.g.wg.Wait()
	for waiting, _, _ := s.leader.Pending(); waiting > 0; waiting-- {
		s.expect(s.last, new(coorddv1.LockTakeRequest))
	}
}

func (s *scripted) reply(to *nats.Msg, with proto.Message) {
	s.t.Helper()
	data, err := proto.Marshal(with)
	s.check(err)
	m := &nats.Msg{Data: data}
	if e, ok := with.(*coorddv1.ErrorReply); ok {
		m.Header = nats.Header{coorddv1.ErrorCodeHeader: {e.GetError().GetCode()}}
	}
	s.check(to.RespondMsg(m))
}

func queuedFor(ttl time.Duration) *coorddv1.LockTakeReply {
	return &coorddv1.LockTakeReply{State: coorddv1.LockAcquireReply_QUEUED, Session: 7, Ttl: durationpb.New(ttl), Now: 1, Deadline: 1 + int64(ttl)}
}

// If the session ended before its deadline, a caller canceled the wait by its key, and the wait
// fails. Otherwise the wait restarts.
func TestWaitHandlesSessionEndWithoutEvent(t *testing.T) {
	t.Parallel()
	for ttl, want := range map[time.Duration]string{time.Hour: coorddv1.CodeNotHeld, time.Nanosecond: `"fence":"9"`} {
		s := script(t)
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		response := s.wait(ctx)
		s.reply(s.expect("lock.take", new(coorddv1.LockTakeRequest)), queuedFor(ttl))
		s.reply(s.expect("session.keepalive", new(coorddv1.SessionKeepaliveRequest)), &coorddv1.ErrorReply{Error: &coorddv1.Error{Code: coorddv1.CodeSessionExpired}})
		if ttl == time.Nanosecond {
			s.reply(s.expect("lock.take", new(coorddv1.LockTakeRequest)), &coorddv1.LockTakeReply{State: coorddv1.LockAcquireReply_GRANTED, Session: 8, Fence: 9})
		}
		if w := <-response; !strings.Contains(w.Body.String(), want) {
			t.Errorf("with a TTL of %v: %d %s, want %s", ttl, w.Code, w.Body, want)
		}
		cancel()
	}
}

// The caller leaves the queue, unless a retry at another node arrived first.
func TestWaitIsCancelledOnDisconnectBeforeResponse(t *testing.T) {
	t.Parallel()
	for _, repeatFirst := range []bool{false, true} {
		s := script(t)
		ctx, hangUp := context.WithCancel(t.Context())
		response := s.wait(ctx)
		var first, again coorddv1.LockTakeRequest
		s.expect("lock.take", &first)
		hangUp()
		<-response
		var request *nats.Msg
		for again.GetNotAfter() == 0 { // not_after prevents the creation of a new session
			request = s.expect("lock.take", &again)
		}
		r := queuedFor(time.Hour)
		r.Repeated, r.Sealed = true, first.GetSealed()
		if repeatFirst {
			key, err := (&call{g: new(Gateway), r: &http.Request{Header: http.Header{keyHeader: {"k"}}}, ns: "default"}).key()
			s.check(err)
			r.Sealed = key.Seal(newSecret()) // from another request with this key
			s.reply(request, r)
			s.expectSilence()
			continue
		}
		s.reply(request, r)
		var leave coorddv1.LockCancelRequest
		s.reply(s.expect("lock.cancel", &leave), new(coorddv1.LockCancelReply))
		if leave.GetSession() != r.GetSession() || string(leave.GetSecret()) != string(first.GetSecret()) || leave.GetTicket() != hold.TakeSeq {
			t.Errorf("%v is cancelled", &leave)
		}
	}
}

// The batches share a connection, which remembers only its last error.
func TestBatchesEachReportNATSRejection(t *testing.T) {
	t.Parallel()
	s := script(t)
	// A batch has a fixed timeout. If a stall exceeds it, the test resends all batches together.
	testenv.Must(t, testenv.Poll("a round without timeouts", func() error {
		var wg sync.WaitGroup
		timeouts := make([]error, 32)
		for i := range timeouts {
			wg.Go(func() {
				w := httptest.NewRecorder()
				s.g.ServeHTTP(w, httptest.NewRequest("POST", fmt.Sprint(Base, "/batch?namespace=n", i), strings.NewReader("{}")))
				if w.Code == 504 {
					timeouts[i] = errors.New(w.Body.String())
				} else if w.Code != 403 {
					t.Errorf("%d %s", w.Code, w.Body)
				}
			})
		}
		wg.Wait()
		return errors.Join(timeouts...)
	}))
}
