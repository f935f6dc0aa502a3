package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
)

// blockedWriter blocks until gate is closed, like a pipe without an active reader.
type blockedWriter struct {
	gate chan struct{}
	mu   sync.Mutex
	text strings.Builder
}

func (s *blockedWriter) Write(b []byte) (int, error) {
	<-s.gate
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(b)
}

func (s *blockedWriter) written() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

func TestLogQueueNeverBlocksWriter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // a blocking Write would deadlock
		out := &blockedWriter{gate: make(chan struct{})}
		q := newLogQueue(out, false)
		const more = 10
		fmt.Fprintln(q, "first")
		synctest.Wait() // the first line is now blocked in the writer
		for i := range queuedLines + more {
			fmt.Fprintln(q, "line", i)
		}
		close(out.gate)
		synctest.Wait()
		want := fmt.Sprintf("line %d\ndropped %d log lines: the log reader is too slow\n", queuedLines-1, more)
		if got := out.written(); !strings.HasPrefix(got, "first\nline 0\nline 1\n") || !strings.HasSuffix(got, want) {
			t.Errorf("output starts with %.30q and ends with %q", got, got[max(0, len(got)-120):])
		}
		fmt.Fprintln(q, "last")
		q.Close()
		fmt.Fprintln(q, "too late")
		if got := out.written(); !strings.HasSuffix(got, "\nlast\n") {
			t.Errorf("after Close: %q", got[max(0, len(got)-40):])
		}
	})
}

func TestLogQueueCloseIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		out := &blockedWriter{gate: make(chan struct{})}
		q := newLogQueue(out, false)
		fmt.Fprintln(q, "stopping")
		q.Close()
		q.Close()
		if out.written() != "" {
			t.Error("got output from a blocked writer")
		}
		close(out.gate) // unblock the queue's goroutine
	})
}

func TestLogQueueReportsDropsAsJSON(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		out := &blockedWriter{gate: make(chan struct{})}
		q := newLogQueue(out, true)
		for range queuedLines + 2 {
			fmt.Fprintln(q)
		}
		close(out.gate)
		q.Close()
		if got := strings.TrimSpace(out.written()); !json.Valid([]byte(got)) || !strings.Contains(got, "dropped") {
			t.Errorf("the queue wrote %q, want a JSON record of the dropped lines", got)
		}
	})
}
