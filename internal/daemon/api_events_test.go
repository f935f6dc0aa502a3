package daemon

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// streamed is an event of a stream.
type streamed struct {
	id, kind string
	t        struct{ Name, Number string }
}

// reader reads a stream, and goes on where it broke.
type reader struct {
	path string
	mu   sync.Mutex
	got  []streamed
}

func (s *reader) last() (n int, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.got) > 0 {
		id = s.got[len(s.got)-1].id
	}
	return len(s.got), id
}

// read reads from a node until the stream ends. began is closed when the node has answered.
func (s *reader) read(r *running, began chan<- struct{}) error {
	alone := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	var from []string
	if _, id := s.last(); id != "" {
		from = []string{"Last-Event-ID", id}
	}
	resp, err := r.as().open(r.t.Context(), alone, "GET "+s.path, from...)
	if err != nil {
		close(began)
		return err
	}
	defer resp.Body.Close()
	close(began)
	if resp.StatusCode != 200 || resp.Header.Get("Content-Type") != "text/event-stream" {
		return fmt.Errorf("%s %v", resp.Status, resp.Header)
	}
	var e streamed
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		switch field, value, _ := strings.Cut(lines.Text(), ": "); field {
		case "id":
			e.id = value
		case "event":
			e.kind = value
		case "data":
			if err := json.Unmarshal([]byte(value), &e.t); err != nil {
				return err
			}
		case "":
			if e.kind != "" {
				s.mu.Lock()
				s.got = append(s.got, e)
				s.mu.Unlock()
			}
			e = streamed{}
		}
	}
	return lines.Err()
}

// TestHeadOfAStream ends, and leaves its connection to the next request.
func TestHeadOfAStream(t *testing.T) {
	t.Parallel()
	r := run(t, testConfig(t, "n1"))
	leaderOf([]*running{r})
	one := &http.Client{Transport: &http.Transport{MaxConnsPerHost: 1}, Timeout: testenv.Timeout}
	defer one.CloseIdleConnections()
	for _, what := range []string{"HEAD /events", "HEAD /locks/x/events", "HEAD /sessions/1/events", "GET /locks/x"} {
		resp, err := r.as().open(t.Context(), one, what)
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if resp.StatusCode != 200 {
			t.Errorf("%s: %s", what, resp.Status)
		}
	}
}

// TestAGapIsTold where a place is no longer remembered, or never was.
func TestAGapIsTold(t *testing.T) {
	t.Parallel()
	r := run(t, testConfig(t, "n1"))
	leaderOf([]*running{r})
	for range 20 { // lock.why knows the last 16
		r.ask("DELETE /locks/g", tokenHeader, take(t, r, "/locks/g?ttl=1h")).want(t, "release", 200, "")
	}
	s := &reader{path: "/locks/g/events", got: []streamed{{id: "1.1"}}}
	go func() { _ = s.read(r, make(chan struct{})) }()
	testenv.Eventually(t, "the events", func() bool { n, _ := s.last(); return n >= 18 })
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.got[1].kind != "GAP" || s.got[2].t.Number != "25" || len(s.got) != 18 {
		t.Errorf("got %+v", s.got)
	}
}

// heard reads a stream until it has a line that begins so, and returns the rest of that.
func (c caller) heard(what, begin string, header ...string) string {
	c.r.t.Helper()
	ctx, cancel := context.WithTimeout(c.r.t.Context(), testenv.Timeout)
	defer cancel()
	alone := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := c.open(ctx, alone, what, header...)
	if err != nil {
		c.r.t.Fatal(err)
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if rest, ok := strings.CutPrefix(lines.Text(), begin); ok {
			return rest
		}
	}
	c.r.t.Errorf("%s ended without %q", what, begin)
	return ""
}

// TestAQuietStreamGoesOn breaks streams off before anything happened.
func TestAQuietStreamGoesOn(t *testing.T) {
	t.Parallel()
	r := run(t, testConfig(t, "n1"))
	r.waitReady()
	for what, lock := range map[string]string{"GET /events?prefix=a": "/locks/a", "GET /locks/b/events": "/locks/b"} {
		id := r.as().heard(what, "id: ")
		take(t, r, lock+"?ttl=1h")
		if kind := r.as().heard(what, "event: ", "Last-Event-ID", id); kind != "GRANTED" {
			t.Errorf("%s goes on behind %s with %s", what, id, kind)
		}
	}
}
