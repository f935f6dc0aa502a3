package gateway

import (
	"context"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Steps of a stubLeader, in addition to error codes and JSON bodies.
const (
	stepOK       = "ok"
	stepSlow     = "slow" // stepOK after half of closeTimeout
	stepLate     = "late" // lateBody after 3.5 s, which is longer than any attempt of a batch
	stepLateBusy = "busy" // BUSY after the same time
	stepLost     = "lost"
	stepNoLeader = "no responders"
)

const lateBody = `{"results":[{}]}`

// stubLeader responds to a gateway in virtual time. Each request with a verb consumes one of that
// verb's steps, and the last step repeats. Other verbs succeed.
type stubLeader struct {
	g        *Gateway
	nc       *nats.Conn
	noQuorum atomic.Bool

	mu    sync.Mutex
	steps map[string][]string
	verbs []string // received so far
}

// withStubLeader runs f in a synctest bubble. The test must not be parallel, because nats.go keeps
// timers in a global sync.Pool.
func withStubLeader(t *testing.T, steps map[string][]string, f func(*testing.T, *stubLeader)) {
	emptyPools := func() { runtime.GC(); runtime.GC() }
	emptyPools()
	defer emptyPools()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // golang/go#78156
	synctest.Test(t, func(t *testing.T) {
		srv, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, NoLog: true})
		testenv.Must(t, err)
		srv.Start()
		defer func() { srv.Shutdown(); srv.WaitForShutdown() }()
		if !srv.ReadyForConnections(testenv.Timeout) {
			t.Fatal("NATS did not start")
		}
		connect := func(_ Login, opts ...nats.Option) (*nats.Conn, error) {
			return nats.Connect("", append(opts, nats.InProcessServer(srv))...)
		}
		l := &stubLeader{steps: steps}
		l.nc, err = connect(Login{}, nats.NoEcho())
		testenv.Must(t, err)
		defer l.nc.Close()
		for _, subject := range []string{"coord.v1.>", "coord.admin.v1.>"} {
			_, err = l.nc.Subscribe(subject, l.respond)
			testenv.Must(t, err)
		}
		testenv.Must(t, l.nc.Flush())
		l.g = New(Config{Connect: connect, NoQuorum: l.noQuorum.Load})
		f(t, l)
		l.g.Close()
		time.Sleep(time.Minute) // virtual time, for the slow responses to finish
	})
}

func (l *stubLeader) respond(m *nats.Msg) {
	tokens := strings.Split(m.Subject, ".")
	verb := strings.Join(tokens[3:min(5, len(tokens))], ".")
	l.mu.Lock()
	l.verbs = append(l.verbs, verb)
	step := stepOK
	if steps := l.steps[verb]; len(steps) > 0 {
		step, l.steps[verb] = steps[0], steps[min(1, len(steps)-1):]
	}
	l.mu.Unlock()
	r := &nats.Msg{Subject: m.Reply}
	switch {
	case step == stepLost:
		return
	case step == stepSlow:
		time.AfterFunc(closeTimeout/2, func() { _ = l.nc.PublishMsg(r) })
		return
	case step == stepLate || step == stepLateBusy:
		r.Data = []byte(lateBody)
		if step == stepLateBusy {
			setError(r, coorddv1.CodeBusy)
		}
		time.AfterFunc(3500*time.Millisecond, func() { _ = l.nc.PublishMsg(r) })
		return
	case step == stepNoLeader:
		r.Header = nats.Header{"Status": {"503"}}
	case step == stepOK && verb == "session.open":
		r.Data, _ = proto.Marshal(&coorddv1.SessionOpenReply{Session: 7, Deadline: int64(onceTTL)})
	case step == stepOK:
	case step[0] == '{':
		r.Data = []byte(step)
	default:
		setError(r, step)
	}
	_ = l.nc.PublishMsg(r)
}

func setError(r *nats.Msg, code string) {
	r.Header = nats.Header{coorddv1.ErrorCodeHeader: {code}}
	r.Data, _ = protojson.Marshal(&coorddv1.ErrorReply{Error: coorddv1.NewError(code, "stub")})
}

func (l *stubLeader) received() []string {
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Compact(slices.Clone(l.verbs))
}

// start sends a request and returns once the gateway is blocked. The returned function waits for
// the response.
func (l *stubLeader) start(ctx context.Context, what string, header ...string) func() *httptest.ResponseRecorder {
	method, path, _ := strings.Cut(what, " ")
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, method, Base+path, nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	var wg sync.WaitGroup
	wg.Go(func() { l.g.ServeHTTP(w, r) })
	synctest.Wait()
	return func() *httptest.ResponseRecorder { wg.Wait(); return w }
}

func wantStatus(t *testing.T, w *httptest.ResponseRecorder, status int) {
	t.Helper()
	if retry := w.Header().Get("Retry-After") != ""; w.Code != status || status == 503 && !retry {
		t.Errorf("got %d %s (Retry-After: %v), want %d", w.Code, w.Body, retry, status)
	}
}

// commandRoutes has one route for each way in which the gateway sends a command.
var commandRoutes = map[string]string{
	"latch.count-down":   "POST /latches/x/count-down",
	"lock.release":       "POST /locks/x/release?session=1&seq=1&fence=1",
	"session.open":       "POST /sessions",
	"session.resume":     "POST /sessions/1/resume",
	"session.close":      "DELETE /sessions/1",
	"id.next":            "POST /ids",
	"lock.force-release": "POST /locks/x/force-release?fence=1",
	"member.standby":     "POST /members/x/standby",
	"batch":              "POST /batch",
}

func TestRejectionAfterUnansweredAttemptIs504(t *testing.T) {
	for verb, route := range commandRoutes {
		for last, status := range map[string]int{stepNoLeader: 503, coorddv1.CodeBusy: 429, coorddv1.CodeSessionExpired: 410} {
			t.Run(verb+"/"+last, func(t *testing.T) {
				withStubLeader(t, map[string][]string{verb: {stepLost, last}}, func(t *testing.T, l *stubLeader) {
					wantStatus(t, l.start(t.Context(), route)(), 504)
					// Every attempt is rejected.
					wantStatus(t, l.start(t.Context(), route)(), status)
				})
			})
		}
	}
}

func TestRejectionIsConclusiveAfterUnansweredAttempt(t *testing.T) {
	const expired, notHeld = `{"results":[{"error":{"code":"SESSION_EXPIRED"}}]}`, `{"results":[{"error":{"code":"NOT_HELD"}}]}`
	for _, test := range []struct {
		route, verb, last string
		status            int
	}{
		{commandRoutes["lock.release"], "lock.release", coorddv1.CodeNotHeld, 409},
		{commandRoutes["lock.force-release"], "lock.force-release", coorddv1.CodeNotHeld, 504},
		{"PUT /sessions/1", "session.keepalive", coorddv1.CodeSessionExpired, 410},
		{"GET /locks/x", "lock.get", stepNoLeader, 503},
		{"POST /batch", "batch", notHeld, 200},
		{"POST /batch", "batch", expired, 504},
	} {
		t.Run(test.verb, func(t *testing.T) {
			withStubLeader(t, map[string][]string{test.verb: {stepLost, test.last}}, func(t *testing.T, l *stubLeader) {
				wantStatus(t, l.start(t.Context(), test.route)(), test.status)
			})
		})
	}
}

func TestBatchUsesLateResults(t *testing.T) {
	for name, test := range map[string]struct {
		steps  []string
		status int
	}{
		"every attempt is slow": {[]string{stepLate}, 200},
		"retries are rejected":  {[]string{stepLate, coorddv1.CodeBusy}, 200},
		// A late rejection says nothing about the attempts that followed.
		"late rejection": {[]string{stepLateBusy, stepLost}, 504},
	} {
		t.Run(name, func(t *testing.T) {
			withStubLeader(t, map[string][]string{"batch": test.steps}, func(t *testing.T, l *stubLeader) {
				w := l.start(t.Context(), "POST /batch")()
				wantStatus(t, w, test.status)
				if test.status == 200 && strings.TrimSpace(w.Body.String()) != lateBody {
					t.Errorf("POST /batch returned %s, want %s", w.Body, lateBody)
				}
			})
		})
	}
}

func TestCloseReportsOutcomeOfRequestsInFlight(t *testing.T) {
	for verb, route := range commandRoutes {
		for step, status := range map[string]int{stepSlow: 200, stepLost: 504, stepNoLeader: 503} {
			// The response would race with batchAttemptTimeout.
			if verb == "batch" && step == stepSlow {
				continue
			}
			t.Run(verb+"/"+step, func(t *testing.T) {
				withStubLeader(t, map[string][]string{verb: {step}}, func(t *testing.T, l *stubLeader) {
					response, began := l.start(t.Context(), route), time.Now()
					l.g.Close()
					wantStatus(t, response(), status)
					if took := time.Since(began); took > closeTimeout {
						t.Errorf("the response took %v", took)
					}
				})
			})
		}
	}
	withStubLeader(t, map[string][]string{"member.promote": {stepLost}}, func(t *testing.T, l *stubLeader) {
		response, began := l.start(t.Context(), "POST /members/x/promote?wait=1m"), time.Now()
		l.g.Close()
		wantStatus(t, response(), 504)
		if took := time.Since(began); took > 0 {
			t.Errorf("a long request ended after %v", took)
		}
	})
}

// net/http cancels the context of a request whose connection is half-closed.
func TestRequestOutlivesItsContext(t *testing.T) {
	withStubLeader(t, nil, func(t *testing.T, l *stubLeader) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for _, route := range commandRoutes {
			wantStatus(t, l.start(ctx, route)(), 200)
		}
	})
}

func TestQuorumLossRejectsBeforeSending(t *testing.T) {
	withStubLeader(t, nil, func(t *testing.T, l *stubLeader) {
		l.noQuorum.Store(true)
		for _, route := range []string{"POST /locks/x", "POST /locks/x?wait=1m", "GET /locks/x", "POST /ids", "POST /batch", "GET /members", "GET /snapshot"} {
			wantStatus(t, l.start(t.Context(), route)(), 503)
		}
		if verbs := l.received(); len(verbs) > 0 {
			t.Errorf("the gateway sent %v", verbs)
		}
		for _, route := range []string{"GET /stale/locks/x", "GET /any/locks/x?min_index=1", "GET /openapi.json"} {
			wantStatus(t, l.start(t.Context(), route)(), 200)
		}
	})
}

func TestRequestWaitsForElectionUntilQuorumIsLost(t *testing.T) {
	for verb, route := range commandRoutes {
		t.Run(verb, func(t *testing.T) {
			election := append(slices.Repeat([]string{stepNoLeader}, 20), stepOK, stepNoLeader)
			withStubLeader(t, map[string][]string{verb: election}, func(t *testing.T, l *stubLeader) {
				wantStatus(t, l.start(t.Context(), route)(), 200)
				response, began := l.start(t.Context(), route), time.Now()
				l.noQuorum.Store(true)
				wantStatus(t, response(), 503)
				if took := time.Since(began); took > 100*time.Millisecond {
					t.Errorf("the response took %v", took)
				}
			})
		})
	}
}

func TestSessionWithoutKeyIsClosedAfterLostOpenResponse(t *testing.T) {
	for route, status := range map[string]int{"POST /latches/x/count-down": 503, "POST /sessions": 504} {
		withStubLeader(t, map[string][]string{"session.open": {stepLost}}, func(t *testing.T, l *stubLeader) {
			wantStatus(t, l.start(t.Context(), route)(), status)
			l.mu.Lock()
			l.steps = nil
			l.mu.Unlock()
			l.g.wg.Wait()
			if verbs := l.received(); !slices.Equal(verbs, []string{"session.open", "session.close"}) {
				t.Errorf("%s sent %v", route, verbs)
			}
		})
	}
}

func TestSessionIsRenewedByKeyedCommand(t *testing.T) {
	const old = `{"session":"7","now":"1","deadline":"2"}`
	for renewal, want := range map[string][]string{
		stepOK:                      {"session.open", "session.keepalive", "latch.count-down"},
		coorddv1.CodeSessionExpired: {"session.open", "session.keepalive", "session.open", "latch.count-down"},
	} {
		withStubLeader(t, map[string][]string{"session.open": {old, stepOK}, "session.keepalive": {renewal}}, func(t *testing.T, l *stubLeader) {
			wantStatus(t, l.start(t.Context(), "POST /latches/x/count-down", keyHeader, "k")(), 200)
			if verbs := l.received(); !slices.Equal(verbs, want) {
				t.Errorf("the gateway sent %v, want %v", verbs, want)
			}
		})
	}
}
