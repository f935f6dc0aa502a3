package transport

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// Default limits of a Journal, the request deduplication cache.
const (
	// DefaultJournalBytes is the default limit on the total size of cached responses.
	DefaultJournalBytes = 10 << 20
	// DefaultJournalExpiry is the default lifetime of a cached response.
	DefaultJournalExpiry = 10 * time.Second
)

const (
	// dedupOverheadBytes is the per-entry overhead that counts toward the cache size limit.
	dedupOverheadBytes = 160
	// maxDedupWaiters limits how many retries can wait for one running handler. Beyond the limit,
	// the oldest waiter is dropped, because its connection is the most likely to be dead.
	maxDedupWaiters = 8
)

// RequestKey identifies a request across senders. A different incarnation of the same member ID
// counts as a different sender.
type RequestKey struct {
	Member      raft.MemberID
	Incarnation raft.Incarnation
	ID          RequestID
}

// Answer is the result of a request: a response or a handler error.
type Answer struct {
	Body   []byte // the response, or the text of the handler's error
	Failed bool   // Body holds an error message
}

// Verdict tells the caller of Journal.Begin how to handle a request.
type Verdict uint8

// Results of Journal.Begin.
const (
	// Run means that the request is new. Run the handler, then call Finish or Abandon.
	Run Verdict = iota
	// Waiting means that the handler is already running. The waiter is returned by Finish or
	// Abandon.
	Waiting
	// Known means that the response is cached.
	Known
)

// Journal is a deduplication cache for requests. A retry of a running request waits for its result,
// and a retry of a completed request receives the cached response.
//
// The cache is bounded. Responses are evicted when they expire or, oldest first, when their total
// size exceeds the limit. A response larger than the limit is not cached. Running requests are
// never evicted, so the caller must limit their number. After an eviction or a restart, a retry
// runs the handler again; a handler that is not idempotent must detect such duplicates itself.
// Senders retry within seconds, so an expiry longer than their retry interval suffices while both
// sides are running.
//
// A Journal does not read a clock. The caller passes in the monotonic time since any fixed instant.
// A Journal is not safe for concurrent use.
type Journal struct {
	maxBytes int
	expiry   time.Duration
	entries  map[RequestKey]*dedupEntry
	// completed[head:] holds the entries that have a response, oldest first.
	completed []*dedupEntry
	head      int
	bytes     int // total size of the completed entries
}

// dedupEntry is the cache entry for one request.
type dedupEntry struct {
	key      RequestKey
	done     bool
	at       time.Duration // completion time
	response Answer
	waiters  []func(Answer)
}

// size returns the number of bytes that a completed entry counts toward the size limit.
func (e *dedupEntry) size() int { return dedupOverheadBytes + len(e.response.Body) }

// NewJournal returns an empty deduplication cache. Zero arguments select the defaults.
func NewJournal(maxBytes int, expiry time.Duration) *Journal {
	if maxBytes == 0 {
		maxBytes = DefaultJournalBytes
	}
	if expiry == 0 {
		expiry = DefaultJournalExpiry
	}
	return &Journal{maxBytes: maxBytes, expiry: expiry, entries: map[RequestKey]*dedupEntry{}}
}

// Begin registers a request. Unless the result is Known, the cache keeps waiter until Finish or
// Abandon returns it.
func (j *Journal) Begin(key RequestKey, now time.Duration, waiter func(Answer)) (Verdict, Answer) {
	j.Evict(now)
	e := j.entries[key]
	switch {
	case e == nil:
		j.entries[key] = &dedupEntry{key: key, waiters: []func(Answer){waiter}}
		return Run, Answer{}
	case e.done:
		return Known, e.response
	}
	if len(e.waiters) == maxDedupWaiters {
		e.waiters = e.waiters[1:]
	}
	e.waiters = append(e.waiters, waiter)
	return Waiting, Answer{}
}

// Finish stores the response of a running request and returns its waiters. The caller must not
// modify the response afterwards.
func (j *Journal) Finish(key RequestKey, now time.Duration, response Answer) (waiters []func(Answer)) {
	e := j.entries[key]
	if e == nil || e.done {
		return nil
	}
	waiters = e.waiters
	e.waiters = nil
	e.done = true
	e.at = now
	e.response = response
	if e.size() > j.maxBytes { // caching an oversized response would flush the entire cache
		delete(j.entries, key)
		return waiters
	}
	j.completed = append(j.completed, e)
	j.bytes += e.size()
	j.Evict(now)
	return waiters
}

// Abandon removes a request whose handler could not start or did not complete, and returns its
// waiters. A retry is then treated as a new request.
func (j *Journal) Abandon(key RequestKey) (waiters []func(Answer)) {
	e := j.entries[key]
	if e == nil || e.done {
		return nil
	}
	delete(j.entries, key)
	return e.waiters
}

// Evict removes expired responses, and the oldest responses while the cache exceeds its size limit.
func (j *Journal) Evict(now time.Duration) {
	for j.head < len(j.completed) {
		e := j.completed[j.head]
		if now-e.at < j.expiry && j.bytes <= j.maxBytes {
			break
		}
		j.completed[j.head] = nil
		j.head++
		j.bytes -= e.size()
		delete(j.entries, e.key)
	}
	if j.head > len(j.completed)/2 {
		n := copy(j.completed, j.completed[j.head:])
		clear(j.completed[n:])
		j.completed = j.completed[:n]
		j.head = 0
	}
}

// Len returns the number of tracked requests and the total size of the completed ones.
func (j *Journal) Len() (requests, bytes int) { return len(j.entries), j.bytes }
