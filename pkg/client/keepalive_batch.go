package client

import (
	"container/heap"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// renewalsPerBatch is the maximum number of sessions renewed in one message.
	renewalsPerBatch = 256
	// A session may be renewed early, by up to 1/earlyRenewal of its interval, when another session
	// is due. This aligns a client's renewals without delaying them.
	earlyRenewal = 10
	// rejectionBackoff is the delay after a renewal fails with a retryable error.
	rejectionBackoff = 100 * time.Millisecond
)

// renewals schedules the renewals of a client's sessions, and batches those that are due at about
// the same time.
type renewals struct {
	c      *Client
	signal chan struct{} // signaled when the earliest deadline may have changed

	mu          sync.Mutex
	due         dueHeap
	batchDenied map[string]bool // namespaces in which batches are denied
}

// renewal is the scheduling state of one session. It is guarded by renewals.mu.
type renewal struct {
	due, last    time.Duration // monotonic times of the next renewal and of the start of the last one
	early        time.Duration // how long before due the session may be renewed
	heapPosition int           // heap index plus 1; 0 if not in the heap
	requested    bool          // another renewal was requested while one was in flight
	unbatched    bool          // the session's locks and pending requests do not fit in a batch response
	removed      bool
}

func newRenewals(c *Client) *renewals {
	return &renewals{c: c, signal: make(chan struct{}, 1), batchDenied: make(map[string]bool)}
}

// run starts renewals as they become due, until the client is closed.
func (r *renewals) run() {
	timer := r.c.clock.NewTimer(time.Hour)
	defer timer.Stop()
	signals := 0
	for {
		groups, next := r.popDue()
		for _, g := range groups {
			r.begin(g)
		}
		timer.Reset(next)
		clock.Work(r.c.clock, -signals)
		signals = 0
		select {
		case <-r.c.ctx.Done():
			return
		case <-r.signal:
			signals = 1
		case <-timer.C():
		}
	}
}

// begin renews a group of sessions in a new goroutine.
func (r *renewals) begin(group []*Session) {
	clock.Work(r.c.clock, 1)
	r.c.wg.Go(func() {
		defer clock.Work(r.c.clock, -1)
		r.renew(group)
	})
}

// popDue removes the sessions that are due from the heap and groups them by message. It also
// returns the time until the next renewal.
func (r *renewals) popDue() (groups [][]*Session, next time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.c.clock.Now().Mono
	if len(r.due) == 0 {
		return nil, time.Hour
	}
	if wait := r.due[0].renewal.due - now; wait > 0 {
		return nil, wait
	}
	byNamespace := map[string][]*Session{}
	for len(r.due) > 0 && r.due[0].renewal.due-r.due[0].renewal.early <= now {
		s := heap.Pop(&r.due).(*Session)
		s.renewal.last = now
		if s.renewal.unbatched {
			groups = append(groups, []*Session{s})
			continue
		}
		ns := s.cfg.namespace
		byNamespace[ns] = append(byNamespace[ns], s)
	}
	for ns, all := range byNamespace {
		batchSize := renewalsPerBatch
		if r.batchDenied[ns] {
			batchSize = 1
		}
		for len(all) > 0 {
			n := min(batchSize, len(all))
			groups = append(groups, all[:n:n])
			all = all[n:]
		}
	}
	if len(r.due) == 0 {
		return groups, time.Hour
	}
	return groups, max(0, r.due[0].renewal.due-now)
}

// add schedules renewals for a session.
func (r *renewals) add(s *Session) { r.complete(s, s.untilDue(0)) }

// remove stops renewing a session.
func (r *renewals) remove(s *Session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.renewal.removed = true
	if s.renewal.heapPosition > 0 {
		heap.Remove(&r.due, s.renewal.heapPosition-1)
	}
}

// complete marks a session's renewal as finished and schedules the next one after the given delay.
func (r *renewals) complete(s *Session, after time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := &s.renewal
	if x.removed || x.heapPosition > 0 {
		return
	}
	x.due = r.c.clock.Now().Mono + after
	x.early = after / earlyRenewal
	if x.requested {
		x.due = r.c.clock.Now().Mono
		x.requested = false
	}
	heap.Push(&r.due, s)
	r.signalIfFirst(s)
}

// advance moves a session's renewal up to due, unless it is already scheduled earlier.
func (r *renewals) advance(s *Session, due time.Duration) {
	if x := &s.renewal; x.heapPosition > 0 && due < x.due {
		x.due = due
		heap.Fix(&r.due, x.heapPosition-1)
		r.signalIfFirst(s)
	}
}

// signalIfFirst signals run if s is now the first session due.
func (r *renewals) signalIfFirst(s *Session) {
	if s.renewal.heapPosition == 1 {
		select {
		case r.signal <- struct{}{}:
			clock.Work(r.c.clock, 1)
		default:
		}
	}
}

func (s *Session) renewNow() {
	r := s.c.renewals
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.renewal.heapPosition == 0 {
		s.renewal.requested = true
	}
	r.advance(s, r.c.clock.Now().Mono)
}

// rescheduleRenewal moves the next renewal up if the renewal interval has shrunk.
func (s *Session) rescheduleRenewal() {
	r, interval := s.c.renewals, s.interval()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advance(s, s.renewal.last+interval)
}

// renew renews the sessions of a group.
func (r *renewals) renew(group []*Session) {
	began := r.c.clock.Now().Mono
	if len(group) == 1 {
		group[0].renew()
		r.complete(group[0], group[0].untilDue(began))
		return
	}
	if rejected := r.renewBatch(group); rejected != nil {
		for _, s := range rejected {
			r.begin([]*Session{s})
		}
		return
	}
	for _, s := range group {
		after := s.untilDue(began)
		if s.busy.Swap(false) {
			after = jitter(rejectionBackoff)
		}
		if s.truncated.Load() {
			r.renewSeparately(s)
		}
		r.complete(s, after)
	}
}

// renewSeparately excludes a session from future batches and renews it immediately.
func (r *renewals) renewSeparately(s *Session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.renewal.unbatched = true
	s.renewal.requested = true
}

// renewBatch renews several sessions in one message. If the batch is rejected, it returns the
// sessions, which must then be renewed individually.
func (r *renewals) renewBatch(group []*Session) (rejected []*Session) {
	var attempts [][]*Session // sessions in each attempt; locally expired sessions are left out
	batch := r.c.conn.renewalRequest(group[0].cfg.subject(verb.Batch, ""), group...)
	defer batch.renewal.end()
	batch.body = func() ([]byte, error) {
		req := &coorddv1.BatchRequest{Cluster: r.c.clusterID()}
		var alive []*Session
		var digests []fenceset.Digest
		for _, s := range group {
			if s.Err() != nil {
				continue
			}
			raw, known, err := s.keepalive()
			if err != nil {
				return nil, err
			}
			alive = append(alive, s)
			digests = append(digests, known)
			req.Commands = append(req.Commands, &coorddv1.BatchCommand{Verb: verb.SessionKeepalive.Name, Raw: raw})
		}
		attempts = append(attempts, alive)
		if len(alive) == 0 {
			return nil, errAbandoned
		}
		batch.renewal.holds = fenceset.Format(digests)
		return proto.Marshal(req)
	}
	out, err := r.c.conn.do(r.c.ctx, batch)
	if err == nil {
		included := attempts[out.attempt]
		var rep coorddv1.BatchReply
		if decodeErr := unmarshal(out.data, &rep); decodeErr != nil || len(rep.GetResults()) != len(included) {
			return group
		}
		r.c.conn.recordIndex(rep.GetIndex())
		for i, s := range included {
			s.handleBatchResult(out.sent, rep.GetResults()[i])
		}
		return nil
	}
	if codeOf(err) == "" {
		return nil // the client was closed, or all sessions ended
	}
	if codeOf(err) == coorddv1.CodeDenied {
		r.mu.Lock()
		r.batchDenied[group[0].cfg.namespace] = true
		r.mu.Unlock()
	}
	r.c.cfg.log.Info("batch renewal failed; renewing sessions individually", "sessions", len(group), "error", err)
	return group
}

// handleBatchResult applies a session's result from a batch sent at the given time.
func (s *Session) handleBatchResult(sent instant, r *coorddv1.BatchResult) {
	e := r.GetError()
	if e == nil {
		s.handleRenewal(sent, r.GetRaw())
		return
	}
	s.busy.Store(e.GetRetryable())
	if !e.GetRetryable() {
		s.handleRenewalRejection(rejectionOf(e, ""))
	}
}

// dueHeap is a min-heap of sessions ordered by their next renewal.
type dueHeap []*Session

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].renewal.due < h[j].renewal.due }
func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].renewal.heapPosition = i + 1
	h[j].renewal.heapPosition = j + 1
}

// Push implements heap.Interface.
func (h *dueHeap) Push(x any) {
	s := x.(*Session)
	*h = append(*h, s)
	s.renewal.heapPosition = len(*h)
}

// Pop implements heap.Interface.
func (h *dueHeap) Pop() any {
	old := *h
	s := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	s.renewal.heapPosition = 0
	return s
}
