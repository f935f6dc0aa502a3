package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// Session is a lease under which locks are held. The client renews it in the background. When it
// expires or is closed, all its locks are released. A Session offers the same primitives as a
// [Client], but is never replaced after it ends.
type Session struct {
	primitives

	c        *Client
	cfg      config
	id       uint64
	secret   []byte
	envelope []byte // encoded constant fields of the command envelope
	ttl      time.Duration
	lease    lease

	ctx    context.Context // canceled when the session ends, with Err as its cause
	cancel context.CancelCauseFunc
	done   chan struct{}
	wg     sync.WaitGroup
	closer closer

	renewal   renewal      // guarded by renewals.mu
	busy      atomic.Bool  // the last renewal failed with a retryable error
	truncated atomic.Bool  // the last renewal response was truncated
	beat      atomic.Int64 // monotonic time of the last renewal's renew_offset; 0 if unknown

	// arrivals counts the barrier calls that need the session to stay open in the cluster until
	// their outcome is known.
	arrivals atomic.Int32

	inherited map[string][]*inheritedHold // by name; constant after ResumeSession

	events *eventQueue
	sub    *listener

	holdReports sync.Map // from *Lock to a channel that is closed once the hook has handled its end

	mu        sync.Mutex
	err       error        // why the session ended
	lostHolds bool         // the session held locks when it ended; constant once done is closed
	closing   bool         // session.close was sent or is unnecessary
	core      session.Core // held locks and pending requests; its generation never changes
	queue     []*call      // unsent calls, oldest first
	flights   int          // messages in flight
	// congested is set from a BUSY response until no message is in flight.
	congested   bool
	sendsUpkeep bool        // see startUpkeepSenderLocked
	noBatch     bool        // batches were denied, so send commands individually
	expiry      clock.Timer // fires when the lease expires

	// Releases from UnlockAsync, also guarded by mu.
	unconfirmed   map[*asyncRelease]struct{}
	deferred      []*call     // unsent releases that wait for the next command
	deferTimer    clock.Timer // sends the deferred releases if no command follows
	closeReleases bool        // Close is running and completes the unconfirmed releases
}

// NewSession opens a session that is independent of the client's default session. opts override the
// client's options, except for connection options. ctx bounds only this call.
func (c *Client) NewSession(ctx context.Context, opts ...Option) (*Session, error) {
	cfg, err := c.cfg.with(opts)
	if err != nil {
		return nil, fmt.Errorf("failed to open session: %w", err)
	}
	return c.open(ctx, cfg)
}

func (c *Client) open(ctx context.Context, cfg config) (*Session, error) {
	if err := c.resolve(ctx, &cfg); err != nil {
		return nil, fmt.Errorf("failed to open session: %w", err)
	}
	secret, nonce := make([]byte, 16), make([]byte, 16)
	rand.Read(secret)
	rand.Read(nonce)
	req := &coorddv1.SessionOpenRequest{Ttl: durationpb.New(cfg.ttl), Owner: cfg.owner, Metadata: cfg.metadata,
		Nonce: nonce, Secret: secret, Cluster: c.clusterID()}
	var rep coorddv1.SessionOpenReply
	sent, err := c.request(ctx, cfg, verb.SessionOpen, "", req, &rep)
	if err != nil {
		return nil, fmt.Errorf("failed to open session: %w", err)
	}
	c.recordClusterID(rep.GetCluster())
	s := c.newSession(cfg, rep.GetSession(), secret, 0, rep.GetTtl().AsDuration(), 1)
	if !s.lease.renew(sent, rep.GetNow(), rep.GetDeadline()) {
		s.closeInBackground()
		return nil, fmt.Errorf("failed to open session: response arrived too late: %w", ErrSessionExpired)
	}
	return s, s.begin(ctx)
}

func (c *Client) newSession(
	cfg config, id uint64, secret []byte, generation uint64, ttl time.Duration, firstSeq uint64,
) *Session {
	s := &Session{c: c, cfg: cfg, id: id, secret: secret, ttl: ttl, core: session.New(firstSeq, generation, cfg.drift),
		done: make(chan struct{}), events: newEventQueue()}
	if s.ttl <= 0 {
		s.ttl = cfg.ttl
	}
	req := &coorddv1.SequenceRequest{Session: id, Secret: secret, Generation: generation, Cluster: c.clusterID()}
	// Cannot fail: the fields are integers, bytes and a valid ID.
	s.envelope, _ = proto.Marshal(req)
	s.lease.clock = c.clock
	s.lease.drift = cfg.drift
	s.lease.known.Store(&session.Lease{})
	s.primitives = primitives{s, newSequenceSet(c, cfg, func(context.Context) (*Session, error) { return s, s.Err() })}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	return s
}

// begin subscribes to the session's events and starts renewing it.
func (s *Session) begin(ctx context.Context) error {
	sub, err := s.c.conn.addListener(ctx, s.cfg.prefix+subjects.Events(s.cfg.namespace, s.id), s.receive)
	if err != nil {
		s.closeInBackground()
		return fmt.Errorf("failed to subscribe to session events: %w", err)
	}
	s.sub = sub
	if !s.c.addSession(s) {
		sub.stop()
		s.closeInBackground()
		return ErrClosed
	}
	s.mu.Lock()
	s.expiry = s.c.clock.AfterFunc(s.lease.remaining(), func() { _ = s.Err() })
	ended := s.err != nil
	if ended { // the session ended before the timer existed
		s.expiry.Stop()
	}
	s.mu.Unlock()
	s.c.renewals.add(s)
	return nil
}

// ID returns the session ID, which is unique within the cluster.
func (s *Session) ID() uint64 { return s.id }

// Done returns a channel that is closed when the session ends. [Session.Err] then returns the
// reason.
func (s *Session) Done() <-chan struct{} { return s.done }

// Err returns nil while the session is guaranteed to be alive. Otherwise the error matches
// [ErrSessionExpired], or [ErrClosed] after Close. Err checks the clock on every call. Once it
// returns an error, all later calls also return an error.
func (s *Session) Err() error {
	if s.lease.remaining() > 0 {
		select {
		case <-s.done:
		default:
			return nil
		}
	} else {
		s.end(s.c.conn.explainDisconnect(s.lease.reason()), false)
	}
	<-s.done
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Remaining returns how long the session is guaranteed to stay alive without another renewal. It
// returns 0 after the session has ended.
func (s *Session) Remaining() time.Duration {
	if s.Err() != nil {
		return 0
	}
	return s.lease.remaining()
}

// end ends the session locally, canceling its locks' contexts, pending calls and background work.
// Unless endedInCluster is true, end sends a close request.
// Only the first call has an effect.
func (s *Session) end(cause error, endedInCluster bool) {
	s.mu.Lock()
	if s.err != nil {
		s.mu.Unlock()
		return
	}
	s.err = cause
	needsClose := !endedInCluster && !s.closing
	s.closing = true
	if s.expiry != nil {
		s.expiry.Stop()
	}
	calls := s.drainDeferredLocked(s.queue)
	s.queue = nil
	tickets, holds := s.core.End(cause)
	for _, t := range tickets {
		t.Owner.(*ticket).syncStateLocked()
	}
	for _, h := range holds {
		l := h.Owner.(*Lock)
		l.stopTimerLocked()
		s.lostHolds = s.lostHolds || !l.unconfirmed.Load()
	}
	s.mu.Unlock()

	for _, h := range holds {
		if l := h.Owner.(*Lock); l.endWithSession(cause) {
			close(l.released) // no separate release will be sent
		}
	}
	close(s.done) // cancel after ending the locks, so that an ended session never has valid locks
	s.cancel(cause)
	for _, c := range calls {
		s.settle(c, nil, cause)
	}
	if s.sub != nil {
		s.sub.stop()
	}
	s.events.close(Event{Kind: EventSessionExpired, Reason: cause.Error()}, !errors.Is(cause, ErrClosed))
	if needsClose {
		s.cfg.log.Warn("session lost", "session", s.id, "error", cause)
		s.closeInBackground()
	}
	s.c.renewals.remove(s)
	if !errors.Is(cause, ErrClosed) {
		s.c.removeSession(s)
	}
}

// closeInBackground asks the service to close an abandoned session. This is best effort: the
// session is no longer renewed, so it expires anyway.
func (s *Session) closeInBackground() {
	if s.arrivals.Load() > 0 {
		return // the last barrier call to finish calls closeInBackground again
	}
	s.c.background(2*s.ttl, func(ctx context.Context) {
		if err := s.sendClose(ctx); err != nil {
			s.cfg.log.Debug("failed to close lost session", "session", s.id, "error", err)
		}
	})
}

func (s *Session) sendClose(ctx context.Context) error {
	req := &coorddv1.SessionCloseRequest{
		Session:    s.id,
		Secret:     s.secret,
		Generation: s.core.Generation,
		Cluster:    s.c.clusterID(),
	}
	body, err := proto.Marshal(req)
	if err != nil {
		return err
	}
	out, err := s.c.conn.do(ctx, &request{
		subject: s.cfg.subject(verb.SessionClose, ""),
		body:    func() ([]byte, error) { return body, nil },
	})
	if err == nil || sessionGone(err) {
		return nil
	}
	if codeOf(err) != "" {
		return err
	}
	return s.c.conn.explain(out, err, true)
}

// Close cancels the contexts of the session's locks, then closes the session, which releases them
// atomically. If ctx is done or the client timeout expires before the service confirms, the error
// matches [ErrOutcomeUnknown], and the client retries in the background until it is closed. Close
// waits for a concurrent Close call, and otherwise returns nil if the session has already ended.
//
// The same request completes the pending releases of [Lock.UnlockAsync].
func (s *Session) Close(ctx context.Context) error {
	if !s.closer.begin() {
		return s.closer.wait(ctx)
	}
	err := s.close(ctx)
	s.c.removeSession(s) // not earlier, because Client.Close must wait before it closes the connection
	s.closer.finish(err)
	if s.cfg.hook != nil { // the program may exit next
		s.awaitHoldReports(ctx, s.unreportedLocks()...)
	}
	return err
}

func (s *Session) close(ctx context.Context) error {
	s.sequences.releaseWorkers(ctx)
	s.mu.Lock()
	if s.err != nil || s.closing {
		s.mu.Unlock()
		return nil
	}
	s.closing = true
	s.closeReleases = true
	s.mu.Unlock()
	s.end(fmt.Errorf("session is %w", ErrClosed), false)
	s.wg.Wait() // so that in-flight commands do not arrive after the close

	ctx, cancel := clock.WithTimeout(ctx, s.c.clock, s.cfg.timeout, errCallTimeout)
	defer cancel()
	err := s.sendClose(ctx)
	s.finishReleases(err)
	if err == nil {
		return nil
	}
	if errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrNoLeader) {
		s.closeInBackground()
	}
	return fmt.Errorf("failed to close session: %w", err)
}

// background runs f in a goroutine unless the session has ended. f must return soon after the
// session ends.
func (s *Session) background(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.wg.Go(f)
	}
}

// Locks returns the locks that the session holds, sorted by fencing token. After
// [Client.ResumeSession], they include the locks that were taken over. The caller then owns those
// locks, and later acquires wait for their release.
func (s *Session) Locks() []*Lock {
	s.mu.Lock()
	defer s.mu.Unlock()
	holds := s.core.Holds()
	out := make([]*Lock, len(holds))
	for i, h := range holds {
		out[i] = h.Owner.(*Lock)
		if inherited := s.inheritedHoldOf(out[i]); inherited != nil {
			inherited.listed = true
		}
	}
	return out
}
