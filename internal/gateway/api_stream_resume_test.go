package gateway_test

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/gateway"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// eventSource is one connection to a stream. Like a browser, it keeps the last ID that it saw.
type eventSource struct {
	t      *testing.T
	path   string
	lastID string
	lines  *bufio.Scanner
	close  func()
}

// openStream connects without retries and requires status 200.
func openStream(t *testing.T, address, path, lastID string, header ...string) *eventSource {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	t.Cleanup(cancel)
	req, err := http.NewRequestWithContext(ctx, "GET", "http://"+address+gateway.Base+path, nil)
	testenv.Must(t, err)
	req.Close = true
	header = append(header, "Accept", "text/event-stream", "Last-Event-ID", lastID)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	testenv.Must(t, err)
	t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode != 200 {
		t.Fatalf("%s: %s", path, resp.Status)
	}
	return &eventSource{t: t, path: path, lastID: lastID, lines: bufio.NewScanner(resp.Body), close: cancel}
}

func stream(r *nodetest.Node, path, lastID string, header ...string) *eventSource {
	r.T.Helper()
	return openStream(r.T, r.Config().HTTPListen, path, lastID, header...)
}

// next returns the kind of the next event, or false at the end of the stream. The kind of an ID
// without an event is empty.
func (s *eventSource) next() (kind string, ok bool) {
	for seen := false; s.lines.Scan(); {
		switch field, value, _ := strings.Cut(s.lines.Text(), ": "); {
		case field == "id":
			s.lastID, seen = value, true
		case field == "event":
			kind, seen = value, true
		case s.lines.Text() == "" && seen:
			return kind, true
		}
	}
	return "", false
}

// position waits for an ID without an event.
func (s *eventSource) position() *eventSource {
	s.t.Helper()
	if kind, ok := s.next(); !ok || kind != "" {
		s.t.Fatalf("%s: got %q (open: %t), want an ID", s.path, kind, ok)
	}
	return s
}

// expect requires the next events to have these kinds.
func (s *eventSource) expect(kinds ...string) *eventSource {
	s.t.Helper()
	for i := 0; i < len(kinds); {
		switch kind, ok := s.next(); {
		case kind == kinds[i]:
			i++
		case kind != "" || !ok:
			s.t.Fatalf("%s: event %d is %q (open: %t), want %q", s.path, i, kind, ok, kinds)
		}
	}
	return s
}

func runReady(t *testing.T, cfg config.Config) *nodetest.Node {
	t.Helper()
	r := nodetest.Start(t, cfg)
	r.WaitReady()
	testenv.Eventually(t, "the cluster to be upgraded", func() bool {
		return nodetest.WaitLeader([]*nodetest.Node{r}).Service().VersionLimit() >= version.V030
	})
	return r
}

func cycle(t *testing.T, r *nodetest.Node, name string) {
	t.Helper()
	r.Do("DELETE /locks/"+name, tokenHeader, acquire(t, r, "/locks/"+name+"?ttl=1h")).Want(t, "release", 200, "")
}

func TestStreamsReportAnotherCluster(t *testing.T) {
	t.Parallel()
	old, fresh := runReady(t, nodetest.SingleConfig(t, "n1")), runReady(t, nodetest.SingleConfig(t, "n1"))
	oldID := old.Service().Cluster()
	// Only the cluster ID distinguishes these positions from valid ones, because the new log is
	// longer.
	var streams []*eventSource
	for _, path := range []string{"/locks/a/events", "/elections/a/events", "/events?prefix=a"} {
		streams = append(streams, stream(old, path, "").position())
	}
	for range 5 {
		cycle(t, fresh, "other")
	}
	for i, s := range streams {
		streams[i] = stream(fresh, s.path, s.lastID).expect("GAP").position()
	}
	for _, path := range []string{"/locks/a/events", "/events?prefix=a"} {
		streams = append(streams, stream(fresh, path, "1000000.1").expect("GAP").position())
	}
	acquire(t, fresh, "/locks/a?ttl=1h")
	for _, s := range streams {
		stream(fresh, s.path, s.lastID).expect("GRANTED")
		s.expect("GRANTED")
	}
	if got := fresh.Do("GET /events?cluster=" + oldID); got.Text("code") != "WRONG_CLUSTER" {
		t.Errorf("a stream for the old cluster: %v", got)
	}
}

func TestLockStreamReportsEvictedTimeline(t *testing.T) {
	t.Parallel()
	r := runReady(t, nodetest.SingleConfig(t, "n1"))
	const path = "/locks/a/events"
	s := stream(r, path, "").position()
	unused := s.lastID
	cycle(t, r, "a")
	granted := s.expect("GRANTED").lastID
	s.close()
	for round := range machine.MaxFreeTimelines/256 + 1 {
		opened := r.As().Retry("POST /sessions?ttl=1h", "").Want(t, "open", 200, "")
		names := make([]string, 256)
		for i := range names {
			names[i] = fmt.Sprintf(`"o%d-%d"`, round, i)
		}
		owner := fmt.Sprintf(`"secret":%q`, opened.Text("secret"))
		r.As().Retry("POST /locks", fmt.Sprintf(`{"session":%q,%s,"seq":1,"names":[%s]}`, opened.Text("session"), owner, strings.Join(names, ","))).Want(t, "acquire", 200, "")
		r.As().Retry("DELETE /sessions/"+opened.Text("session"), "{"+owner+"}")
	}
	stream(r, path, unused).expect("GAP")
	current := stream(r, path, granted).expect("GAP").position().lastID
	acquire(t, r, "/locks/a?ttl=1h")
	stream(r, path, granted).expect("GAP", "GRANTED")
	stream(r, path, current).expect("GRANTED")
}

func TestStreamsResumeAfterARestartWithoutGap(t *testing.T) {
	t.Parallel()
	cfg := nodetest.SingleConfig(t, "n1")
	r := runReady(t, cfg)
	streams := []*eventSource{stream(r, "/locks/a/events", "").position(), stream(r, "/events?prefix=a", "").position()}
	cycle(t, r, "a")
	for _, s := range streams {
		s.expect("GRANTED", "RELEASED")
	}
	cycle(t, r, "other")
	r.Stop()
	r = runReady(t, cfg)
	acquire(t, r, "/locks/a?ttl=1h")
	for _, s := range streams {
		for kind, open := s.next(); open; kind, open = s.next() {
			if kind != "" {
				t.Errorf("%s: %s from a stopping node", s.path, kind)
			}
		}
		stream(r, s.path, s.lastID).expect("GRANTED")
	}
}

// TestEventIDsBeforeTheUpgrade checks that a node of release 0.2.0 could parse every ID.
func TestEventIDsBeforeTheUpgrade(t *testing.T) {
	t.Parallel()
	r := runReady(t, nodetest.SingleConfig(t, "n1"))
	cluster := r.Service().Cluster()
	g := gateway.New(gateway.Config{Connect: r.ConnectAs, Timeout: nodetest.RequestTimeout, Cluster: func() string { return cluster }})
	server := httptest.NewServer(g)
	defer server.Close()
	defer g.Close()
	for _, path := range []string{"/locks/a/events", "/events?prefix=a"} {
		s := openStream(t, server.Listener.Addr().String(), path, "").position()
		start := s.lastID
		cycle(t, r, "a")
		granted := s.expect("GRANTED").lastID
		if old := regexp.MustCompile(`^\d+\.\d+$`); !old.MatchString(start) || !old.MatchString(granted) {
			t.Errorf("%s: IDs %q and %q", path, start, granted)
		}
		if id := stream(r, path, granted).expect("RELEASED").lastID; !strings.HasSuffix(id, "."+cluster) {
			t.Errorf("%s: ID %q after the upgrade", path, id)
		}
	}
}

// TestEventSourceRetriesWhenStreamsAreExhausted also checks that the retry reports the interval in
// which the client considered the stream open.
func TestEventSourceRetriesWhenStreamsAreExhausted(t *testing.T) {
	t.Parallel()
	r := runReady(t, nodetest.SingleConfig(t, "n1"))
	g := gateway.New(gateway.Config{Connect: r.ConnectAs, Timeout: nodetest.RequestTimeout, MaxLong: 1})
	server := httptest.NewServer(g)
	defer server.Close()
	defer g.Close()
	openStream(t, server.Listener.Addr().String(), "/events", "").position()
	s := openStream(t, server.Listener.Addr().String(), "/events", "").position()
	if kind, open := s.next(); open {
		t.Errorf("the second stream is open and got %q", kind)
	}
	wantGatewayStatus(t, g, "GET", "/events", 429)
	stream(r, s.path, s.lastID).expect("GAP")
}
