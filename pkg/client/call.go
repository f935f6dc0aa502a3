package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// errCallTimeout is the cause of a context canceled by the client timeout (see WithTimeout).
var errCallTimeout = errors.New("client timeout exceeded")

// Field numbers for protobuf fields that are encoded by hand, because every lock operation uses
// them.
const (
	seqField, ackField, eventsSeenField = 4, 5, 8 // in every command
	fenceField                          = 9       // in LockReleaseRequest
)

// call tracks one session command from submission to response. The fields below done are guarded by
// the session's mutex until done is closed.
type call struct {
	verb         *verb.Spec
	name         string
	raw          []byte  // encoded request, without the envelope
	ticket       *ticket // set for an acquire
	afterRelease uint64  // number of the last asynchronous release that may block this acquire, or 0
	onDone       func()  // optional; called once, after done is closed
	done         chan struct{}

	seq        uint64 // 0 until the call is sent
	delivered  int    // attempts that the service may have executed
	lastErr    error  // why the last attempt failed
	abandoned  bool   // the caller has stopped waiting
	persistent bool   // once sent, retry until a response arrives, even if the caller stops waiting
	throttled  int    // rejections by the rate limit
	parked     bool   // pauses in the queue for the rate limit
	resent     bool   // repeats a command that was executed
	unbatched  bool   // must not be batched
	selected   bool   // part of the message that is being assembled
	finished   bool
	reply      []byte
	err        error
}

func newCall(v *verb.Spec, name string, req proto.Message) (*call, error) {
	raw, err := proto.Marshal(req)
	if err != nil {
		return nil, fmt.Errorf("failed to encode %s request: %w", v, err)
	}
	return &call{verb: v, name: name, raw: raw, unbatched: !v.Batchable, done: make(chan struct{})}, nil
}

// finish completes the call with a response or an error. Later calls have no effect. The caller
// must not hold the session's mutex.
func (c *call) finish(reply []byte, err error) {
	if c.finished {
		return
	}
	c.finished = true
	c.reply = reply
	c.err = err
	close(c.done)
	if c.onDone != nil {
		c.onDone()
	}
}

func (c *call) isDone() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// submit enqueues calls behind any deferred releases, so that they can share a batch. If the session
// has ended, the calls fail immediately.
func (s *Session) submit(calls ...*call) {
	err := s.Err()
	s.mu.Lock()
	if err == nil {
		err = s.err
	}
	if err != nil {
		s.mu.Unlock()
		for _, c := range calls {
			c.finish(nil, err)
		}
		return
	}
	s.queue = append(s.drainDeferredLocked(s.queue), calls...)
	s.startSenderLocked()
	s.mu.Unlock()
}

// execute runs a command in the session and decodes the response into rep.
func (s *Session) execute(ctx context.Context, v *verb.Spec, name string, req, rep proto.Message) error {
	c, err := newCall(v, name, req)
	if err != nil {
		return err
	}
	began := s.c.clock.Now()
	s.submitInline(ctx, c)
	if err := s.wait(ctx, c, began); err != nil {
		return err
	}
	if err := unmarshal(c.reply, rep); err != nil {
		return fmt.Errorf("failed to decode %s response: %w", v, err)
	}
	return nil
}

// newTimeoutTimer returns a timer that fires one client timeout after began.
func (s *Session) newTimeoutTimer(began instant) clock.Timer {
	return s.c.clock.NewTimer(s.cfg.timeout - (s.c.clock.Now().Mono - began.Mono))
}

// wait blocks until c completes. It abandons the call if ctx is done first, or if the client
// timeout, measured from began, expires.
func (s *Session) wait(ctx context.Context, c *call, began instant) error {
	select {
	case <-c.done: // fast path
		return c.err
	default:
	}
	timer := s.newTimeoutTimer(began)
	defer timer.Stop()
	select {
	case <-c.done:
		return c.err
	case <-timer.C():
		return s.abandon(c, nil)
	case <-ctx.Done():
		return s.abandon(c, contextError(ctx))
	}
}

// contextError returns ctx.Err(), chained with the context's cause if that differs.
func contextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if err == nil || cause == err {
		return err
	}
	if cause == errRetryTimeout {
		return ErrTimeout
	}
	return chain(err, cause)
}

// unsent reports whether c was abandoned before it was sent. Such a call is never sent.
func (s *Session) unsent(c *call) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return c.abandoned && c.seq == 0
}

// abandon records that the caller has stopped waiting for c, and returns the error for that caller.
// A call that has not been sent yet is dropped.
func (s *Session) abandon(c *call, cause error) error {
	s.mu.Lock()
	select {
	case <-c.done: // the response just arrived
		s.mu.Unlock()
		return c.err
	default:
	}
	c.abandoned = c.seq == 0 || !c.persistent
	out := outcome{delivered: c.delivered, lastErr: c.lastErr}
	if i := slices.Index(s.queue, c); i >= 0 && c.seq == 0 {
		s.queue = slices.Delete(s.queue, i, i+1)
	}
	if out.lastErr == nil {
		out.lastErr = ErrTimeout
	}
	s.mu.Unlock()
	return s.c.conn.explain(out, cause, true)
}

// encodeSingle appends the message for a single command to buf. Every command uses the same field
// numbers for its envelope, and concatenating protobuf messages merges them. The request is
// therefore encoded only once, and each attempt prepends a fresh envelope. The constant part of the
// envelope is encoded once per session.
func (s *Session) encodeSingle(buf []byte, c *call) []byte {
	s.mu.Lock()
	ack, seen := s.core.Seqs.Floor(), s.core.EventsSeen
	s.mu.Unlock()
	buf = append(buf, s.envelope...)
	buf = protowire.AppendVarint(protowire.AppendTag(buf, seqField, protowire.VarintType), c.seq)
	buf = protowire.AppendVarint(protowire.AppendTag(buf, ackField, protowire.VarintType), ack)
	buf = protowire.AppendVarint(protowire.AppendTag(buf, eventsSeenField, protowire.VarintType), seen)
	return append(buf, c.raw...)
}

// encodeBatch encodes several commands as one message.
func (s *Session) encodeBatch(calls []*call) ([]byte, error) {
	s.mu.Lock()
	req := &coorddv1.BatchRequest{Session: s.id, Secret: s.secret, Generation: s.core.Generation, Ack: s.core.Seqs.Floor(),
		Cluster: s.c.clusterID(), EventsSeen: s.core.EventsSeen, Commands: make([]*coorddv1.BatchCommand, len(calls))}
	s.mu.Unlock()
	for i, c := range calls {
		req.Commands[i] = &coorddv1.BatchCommand{Seq: c.seq, Verb: c.verb.Name, Name: c.name, Raw: c.raw}
	}
	buf, err := proto.Marshal(req)
	if err != nil {
		return nil, fmt.Errorf("failed to encode batch: %w", err)
	}
	return buf, nil
}
