package client

import (
	"cmp"
	"net/netip"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
)

// bubble runs f in virtual time, which starts in 2026 because IDs cannot represent synctest's
// year 2000. Time advances only while all goroutines are blocked, so a polling loop must sleep.
//
// The test must not be parallel: nats.go keeps timers in a global sync.Pool, and the runtime aborts
// if a timer is used outside its bubble.
func bubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	t.Setenv("COORDD_TEST_BUBBLE", "1") // panics in a parallel test
	emptyPools()
	defer emptyPools()
	// The race detector crashes if two CPUs check the timers of one bubble (golang/go#78156).
	if raceEnabled {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
		f(t)
	})
}

// raceEnabled is set in race_test.go.
var raceEnabled bool

// emptyPools empties every sync.Pool, whose items survive one garbage collection.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

// startNATS starts a NATS server that accepts in-process connections only.
func startNATS(t testing.TB, opts *server.Options) *server.Server {
	t.Helper()
	opts.DontListen = true
	return runNATS(t, opts)
}

// listenNATS starts a NATS server on the loopback, on a free port unless opts names one.
func listenNATS(t testing.TB, opts *server.Options) *server.Server {
	t.Helper()
	opts.Host = "127.0.0.1"
	if opts.Port == 0 {
		opts.Port = freePort(t)
	}
	return runNATS(t, opts)
}

// freePort returns a port that stays reserved while its server is down.
func freePort(t testing.TB) int {
	t.Helper()
	return int(netip.MustParseAddrPort(testenv.Addresses(t, 1)[0]).Port())
}

func runNATS(t testing.TB, opts *server.Options) *server.Server {
	t.Helper()
	opts.ServerName, opts.NoLog, opts.NoSigs = cmp.Or(opts.ServerName, "front"), true, true
	opts.AuthTimeout = testenv.Timeout.Seconds()
	s, err := server.NewServer(opts)
	check(t, err)
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(testenv.Timeout) {
		t.Fatal("the NATS server is not ready")
	}
	return s
}

// dialNATS returns an in-process connection that is closed when the test ends.
func dialNATS(t testing.TB, s *server.Server, opts ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect("", append(opts, nats.InProcessServer(s), nats.Timeout(testenv.Timeout))...)
	check(t, err)
	t.Cleanup(nc.Close)
	return nc
}

// inProcessURL and otherURL name servers that clients reach without a socket.
const inProcessURL, otherURL = "nats://127.0.0.1:1", "nats://127.0.0.1:2"

// connectTo returns a client with an in-process connection. The client is closed when the test
// ends.
func connectTo(t testing.TB, s nats.InProcessConnProvider, opts ...Option) *Client {
	t.Helper()
	inProcess := WithNATSOptions(nats.InProcessServer(s), nats.Timeout(testenv.Timeout))
	opts = append([]Option{WithTimeout(time.Minute), inProcess}, opts...)
	c, err := Connect(t.Context(), inProcessURL, opts...)
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// inspectLock returns a lock as the service sees it.
func inspectLock(t testing.TB, c *Client, name string) *coorddv1.Lock {
	t.Helper()
	var rep coorddv1.LockGetReply
	if _, err := c.request(t.Context(), c.cfg, verb.LockGet, name, &coorddv1.LockGetRequest{}, &rep); err != nil {
		t.Fatal(err)
	}
	return rep.GetLock()
}

func queueLength(t testing.TB, c *Client, name string) int {
	return len(inspectLock(t, c, name).GetQueue())
}

// each returns all relayed commands of a verb, including batched commands and duplicates.
func (r *Rig) each(t testing.TB, verb string) []Message {
	t.Helper()
	out := r.Seen(verb)
	for _, m := range r.Seen("batch") {
		var b coorddv1.BatchRequest
		if err := unmarshal(m.Body, &b); err != nil {
			t.Fatal(err)
		}
		for _, c := range b.GetCommands() {
			if c.GetVerb() == verb {
				out = append(out, Message{Verb: verb, Name: subjects.EncodeName(c.GetName()), Body: c.GetRaw()})
			}
		}
	}
	return out
}
