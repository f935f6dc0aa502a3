package service

import (
	"iter"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
)

// maxWatched limits the number of transitions waiting to be published. Watchers detect dropped
// transitions by gaps in the numbering. watchBatchSize is the number that a namespace publishes
// in one turn.
const (
	maxWatched     = 65536
	watchBatchSize = 256
)

// watcher publishes lock transitions on coord.v1.<ns>.watch.<name>. It runs in a separate
// goroutine, so it never delays the applier or a response.
type watcher struct {
	s      *Service
	signal chan struct{} // signaled when work is pending

	mu      sync.Mutex
	waiting fair.Queue[string, machine.Change] // by namespace
	lengths fair.Pool
	closed  bool
	earlier iter.Seq[*machine.Change] // published before the queue; may be nil

	dropped atomic.Uint64 // transitions dropped because the queue was full
}

func newWatcher(s *Service) *watcher {
	return &watcher{s: s, signal: make(chan struct{}, 1), lengths: fair.Pool{Capacity: maxWatched}}
}

// put queues a copy of the transitions without blocking. When the queue is full, the namespace with
// the most transitions loses its oldest, because the newest reflect the current state.
func (w *watcher) put(changes []machine.Change) {
	if len(changes) == 0 {
		return
	}
	w.mu.Lock()
	for len(changes) > 0 {
		ns := changes[0].Namespace
		n := prefixLength(changes, func(c *machine.Change) bool { return c.Namespace == ns })
		w.waiting.Flow(ns).Push(changes[:n]...)
		w.lengths.Add(ns, n)
		changes = changes[n:]
	}
	for largest, overdrawn := w.lengths.Overdrawn(); overdrawn; largest, overdrawn = w.lengths.Overdrawn() {
		w.waiting.Flow(largest).Pop()
		w.lengths.Add(largest, -1)
		w.dropped.Add(1)
	}
	w.mu.Unlock()
	notify(w.signal)
}

// resend publishes transitions from before this node became leader. Copying thousands of them would
// stall the applier while all clients wait for the new leader.
func (w *watcher) resend(changes iter.Seq[*machine.Change]) {
	w.mu.Lock()
	w.earlier = changes
	w.mu.Unlock()
	notify(w.signal)
}

// publishEarlier publishes the transitions passed to resend, if any.
func (w *watcher) publishEarlier() {
	w.mu.Lock()
	changes := w.earlier
	w.earlier = nil
	w.mu.Unlock()
	if changes != nil {
		for c := range changes {
			w.publish(c)
		}
	}
}

// drain dequeues a batch of one namespace's oldest transitions and appends it to the list.
func (w *watcher) drain(to []machine.Change) (drained []machine.Change, closed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.waiting.Next()
	if f == nil {
		return to, w.closed
	}
	n := min(f.Len(), watchBatchSize)
	for range n {
		to = append(to, f.Pop())
	}
	w.lengths.Add(f.Key, -n)
	w.waiting.Charge(f, int64(n))
	return to, w.closed
}

func (w *watcher) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	notify(w.signal)
}

// run publishes transitions until close is called, then flushes the rest.
func (w *watcher) run() {
	logged := uint64(0)
	var changes []machine.Change
	for range w.signal {
		for {
			w.publishEarlier()
			var closed bool
			if changes, closed = w.drain(changes[:0]); len(changes) == 0 {
				if closed {
					return
				}
				break
			}
			for i := range changes {
				w.publish(&changes[i])
			}
			clear(changes)
		}
		if n := w.dropped.Load(); n != logged {
			w.s.cfg.Logger.Warn("dropped lock transitions; publishing could not keep up", "dropped", n-logged)
			logged = n
		}
	}
}

// publish sends one transition if its subject has subscribers.
func (w *watcher) publish(c *machine.Change) {
	subject := w.s.addPrefix(subjects.Watch(c.Namespace, c.Name))
	if !w.s.hasSubscribers(subject) {
		return
	}
	body, err := document.Encode(handler.ChangeMessage(c), true)
	if err != nil {
		w.s.cfg.Logger.Error("failed to encode lock transition", "subject", subject, "error", err)
		return
	}
	if err := w.s.Link.Publish(w.s.nc, &nats.Msg{Subject: subject, Header: w.s.clusterHeader(), Data: body}); err != nil {
		w.s.cfg.Logger.Debug("failed to publish lock transition", "subject", subject, "error", err)
	}
}

// clusterHeader returns a new header that lets a watcher detect a replaced cluster.
func (s *Service) clusterHeader() nats.Header {
	return nats.Header{verb.ClusterHeader: {s.Cluster()}}
}

// hasSubscribers reports whether a subject has subscribers. It returns true if that is unknown.
func (s *Service) hasSubscribers(subject string) bool {
	return s.cfg.Interest == nil || s.cfg.Interest(subject)
}
