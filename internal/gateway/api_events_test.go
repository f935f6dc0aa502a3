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

// Event is an event of a stream.
type Event struct {
	ID, Kind string
	Data     struct{ Name, Number string }
}

// EventReader reads a stream, and goes on where it broke.
type EventReader struct {
	Path string
	mu   sync.Mutex
	got  []Event
}

func (s *EventReader) Last() (n int, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.got) > 0 {
		id = s.got[len(s.got)-1].ID
	}
	return len(s.got), id
}

// Follow reads from a node until the stream ends. began is closed when the node has answered.
func (s *EventReader) Follow(r *Node, began chan<- struct{}) error {
	alone := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	var from []string
	if _, id := s.Last(); id != "" {
		from = []string{"Last-Event-ID", id}
	}
	resp, err := r.As().Open(r.T.Context(), alone, "GET "+s.Path, from...)
	if err != nil {
		close(began)
		return err
	}
	defer resp.Body.Close()
	close(began)
	if resp.StatusCode != 200 || resp.Header.Get("Content-Type") != "text/event-stream" {
		return fmt.Errorf("%s %v", resp.Status, resp.Header)
	}
	var e Event
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		switch field, value, _ := strings.Cut(lines.Text(), ": "); field {
		case "id":
			e.ID = value
		case "event":
			e.Kind = value
		case "data":
			if err := json.Unmarshal([]byte(value), &e.Data); err != nil {
				return err
			}
		case "":
			if e.Kind != "" {
				s.mu.Lock()
				s.got = append(s.got, e)
				s.mu.Unlock()
			}
			e = Event{}
		}
	}
	return lines.Err()
}

// TestHeadOfAStream ends, and leaves its connection to the next request.
func TestHeadOfAStream(t *testing.T) {
	t.Parallel()
	r := Start(t, SingleConfig(t, "n1"))
	WaitLeader([]*Node{r})
	one := &http.Client{Transport: &http.Transport{MaxConnsPerHost: 1}, Timeout: testenv.Timeout}
	defer one.CloseIdleConnections()
	for _, what := range []string{"HEAD /events", "HEAD /locks/x/events", "HEAD /sessions/1/events", "GET /locks/x"} {
		resp, err := r.As().Open(t.Context(), one, what)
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
	r := Start(t, SingleConfig(t, "n1"))
	WaitLeader([]*Node{r})
	for range 20 { // lock.why knows the last 16
		r.Do("DELETE /locks/g", tokenHeader, acquire(t, r, "/locks/g?ttl=1h")).Want(t, "release", 200, "")
	}
	s := &EventReader{Path: "/locks/g/events", got: []Event{{ID: "1.1"}}}
	go func() { _ = s.Follow(r, make(chan struct{})) }()
	testenv.Eventually(t, "the events", func() bool { n, _ := s.Last(); return n >= 18 })
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.got[1].Kind != "GAP" || s.got[2].Data.Number != "25" || len(s.got) != 18 {
		t.Errorf("got %+v", s.got)
	}
}

// readStreamUntil reads a stream until it has a line that begins so, and returns the rest of that.
func (c Caller) readStreamUntil(what, begin string, header ...string) string {
	c.r.T.Helper()
	ctx, cancel := context.WithTimeout(c.r.T.Context(), testenv.Timeout)
	defer cancel()
	alone := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := c.Open(ctx, alone, what, header...)
	if err != nil {
		c.r.T.Fatal(err)
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if rest, ok := strings.CutPrefix(lines.Text(), begin); ok {
			return rest
		}
	}
	c.r.T.Errorf("%s ended without %q", what, begin)
	return ""
}

// TestAQuietStreamGoesOn breaks streams off before anything happened.
func TestAQuietStreamGoesOn(t *testing.T) {
	t.Parallel()
	r := Start(t, SingleConfig(t, "n1"))
	r.WaitReady()
	for what, lock := range map[string]string{"GET /events?prefix=a": "/locks/a", "GET /locks/b/events": "/locks/b"} {
		id := r.As().readStreamUntil(what, "id: ")
		acquire(t, r, lock+"?ttl=1h")
		if kind := r.As().readStreamUntil(what, "event: ", "Last-Event-ID", id); kind != "GRANTED" {
			t.Errorf("%s goes on behind %s with %s", what, id, kind)
		}
	}
}
