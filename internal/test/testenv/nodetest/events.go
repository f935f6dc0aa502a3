package nodetest

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
)

// Event is an event of a stream.
type Event struct {
	ID, Kind string
	Data     struct{ Name, Number string }
}

// EventReader collects the events of a stream, and resumes after the last one.
type EventReader struct {
	Path string
	mu   sync.Mutex
	// Received may be preset to resume after an event. During Follow, use Events instead.
	Received []Event
}

// Events returns the events received so far.
func (s *EventReader) Events() []Event {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.Received)
}

// Last returns the number of events and the ID of the last one.
func (s *EventReader) Last() (n int, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.Received) > 0 {
		id = s.Received[len(s.Received)-1].ID
	}
	return len(s.Received), id
}

// Follow reads from a node until the stream ends. It closes began when the node has responded.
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
				s.Received = append(s.Received, e)
				s.mu.Unlock()
			}
			e = Event{}
		}
	}
	return lines.Err()
}
