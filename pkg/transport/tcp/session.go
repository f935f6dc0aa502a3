package tcp

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/wire"
)

const (
	// drainBytes limits the size of one batch drained from a queue.
	drainBytes = 1 << 20
	// flushBytes is the buffered data size that triggers a write.
	flushBytes = 256 << 10
	// minZeroCopyBytes is the minimum size of entry data that is written without copying.
	minZeroCopyBytes = 4 << 10
	// keepBytes is the maximum size of a buffer that is reused for the next batch.
	keepBytes = 1 << 20
)

// session is an outgoing connection that has completed its handshake.
type session struct {
	link        *link
	conn        net.Conn
	release     func() bool // detaches the connection from its context
	peer        transport.Identity
	version     uint16
	sideChannel atomic.Pointer[Way] // side channel whose offer is awaiting a response

	mu             sync.Mutex // guards all writes; only the link's goroutine may block while holding it
	out            writer
	tryWriter      tryWriter // nil if inline writes are unsupported
	rest           []byte    // unwritten remainder of an inline write; aliases frames
	restMessages   int       // number of messages in the partially written batch
	inlineDisabled bool
	frames         wire.Batch     // encoded Raft messages
	buffer         []byte         // encoded requests and notifications
	batch          []raft.Message // messages drained from the queue

	singleUse singleUse
	used      time.Time     // time of the last activity; class Messages only
	stamp     atomic.Uint64 // timestamp of the outstanding ping; 0 once the pong arrives
}

// run sends queued messages until the connection fails, ctx is canceled or the transport closes.
func (s *session) run(ctx context.Context) error {
	t := s.link.route.t
	readDone := make(chan error, 1)
	t.running.Go(func() { readDone <- s.readReplies() })
	defer func() {
		s.stopInlineWrites()
		s.release()
		closeNow(s.conn)
		<-readDone
	}()
	s.used = time.Now()
	end, err := s.offer()
	defer end()
	if err != nil {
		return err
	}
	pingDue := time.NewTimer(t.untilPing())
	defer pingDue.Stop()
	if err := s.flush(true); err != nil {
		return err
	}
	if s.tryWriter != nil && s.link.outbox == nil {
		s.link.live.Store(s)
		s.link.queue.Notify() // send messages queued in the meantime
	}
	for {
		ping := false
		select {
		case <-s.link.ready():
		case <-pingDue.C:
			pingDue.Reset(t.untilPing())
			ping = true
			if s.idle() {
				s.closeGracefully(ctx, readDone)
				return errIdle
			}
		case <-s.singleUse.done:
			s.closeGracefully(ctx, readDone)
			s.link.redial.Notify() // not a failure, so skip the backoff
			return errIdle
		case err := <-readDone:
			readDone <- err
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-t.closingCtx.Done():
			for {
				if err := s.flush(false); err != nil {
					return err
				}
				if s.link.waiting() == 0 {
					break
				}
			}
			s.stopInlineWrites()
			s.closeGracefully(ctx, readDone)
			return ErrClosed
		}
		if err := s.flush(ping); err != nil {
			return err
		}
	}
}

// untilPing returns the time until the next ping. All links ping together, so that an idle member
// and each of its peers wake once for them.
func (t *Transport) untilPing() time.Duration {
	return t.cfg.PingInterval - time.Since(t.started)%t.cfg.PingInterval
}

// closeGracefully half-closes the connection and briefly waits for the peer to read the remaining
// data and close its side. Closing a socket with unread data would reset the connection and lose
// the most recently sent data.
func (s *session) closeGracefully(ctx context.Context, readDone chan error) {
	half, ok := s.conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	timeout := time.NewTimer(min(s.link.route.t.cfg.RequestTimeout, time.Second))
	defer timeout.Stop()
	select {
	case err := <-readDone:
		readDone <- err
	case <-timeout.C:
	case <-ctx.Done():
	}
}

// flush writes a batch of queued messages, preceded by a ping if ping is true.
func (s *session) flush(ping bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.link
	if l.outbox != nil {
		return s.flushMessages(ping)
	}
	if err := s.writeRest(); err != nil {
		return err
	}
	if s.out.vectored {
		s.frames.Refer = minZeroCopyBytes
	}
	if ping {
		s.frames.AddPing(s.ping())
	}
	s.batch = l.queue.Drain(s.batch[:0], drainBytes)
	defer func() {
		clear(s.batch)
		s.frames.Reset(keepBytes)
	}()
	for i := range s.batch {
		s.encode(&s.batch[i])
		if s.frames.Len() >= flushBytes {
			if err := s.writeFrames(); err != nil {
				l.route.countDropped(len(s.batch) - i)
				return err
			}
		}
	}
	if err := s.writeFrames(); err != nil {
		l.route.countDropped(len(s.batch))
		return err
	}
	l.caughtUp()
	return nil
}

// encode appends a message's frame to the pending write.
func (s *session) encode(m *raft.Message) {
	if size, ok := s.frames.AddMessage(m, s.link.route.t.cfg.frameLimit(s.link.class)); !ok {
		s.link.tooLarge(m, size)
	}
}

// caughtUp clears the reported flag once the queue is empty, so that the next overflow counts as a
// new failure.
func (l *link) caughtUp() {
	if l.class == transport.Bulk && l.reported.Load() && l.queue.Len() == 0 {
		l.reported.Store(false)
	}
}

// write sends bytes to the peer.
func (s *session) write(b []byte) error {
	return s.out.write(append(s.out.pieces(), b), s.link.route.peer.Load().Label())
}

// writeFrames writes the encoded frames.
func (s *session) writeFrames() error {
	defer s.frames.Reset(keepBytes)
	return s.out.write(s.frames.Pieces(s.out.pieces()), s.link.route.peer.Load().Label())
}

// tooLarge drops an oversized message, which would make the peer close the connection.
func (l *link) tooLarge(m *raft.Message, size int) {
	t := l.route.t
	l.route.countDropped(1)
	l.unreachable()
	if t.logDedup.changed("size "+l.route.peer.Load().ID.String(), m.Type.String()) {
		t.cfg.Logger.Error("dropped message that exceeds the frame size limit", "peer", l.route.peer.Load().Label(),
			"type", m.Type.String(), "entries", len(m.Entries), "bytes", size, "limit", t.cfg.frameLimit(l.class))
	}
}

// ping starts a round-trip measurement. Pings on the control link also carry the latest mark.
func (s *session) ping() wire.Ping {
	t := s.link.route.t
	p := wire.Ping{Stamp: uint64(time.Since(t.started)) | 1}
	if s.link.class == transport.Control {
		id := t.handler.Identity()
		p.Slot = id.MarkSlot
		p.Mark = id.Mark
	}
	s.stamp.Store(p.Stamp)
	return p
}

// readReplies reads the responses to pings, requests and offers. No other frames arrive on an
// outgoing connection.
func (s *session) readReplies() error {
	defer closeNow(s.conn)
	t := s.link.route.t
	timed := &idleTimeoutConn{conn: s.conn, timeout: t.cfg.IdleTimeout}
	limit := wire.HandshakeLimit
	if s.link.outbox != nil {
		limit = wire.BodyLimit
	}
	reader := wire.NewReader(bufio.NewReaderSize(timed, 1<<10), limit)
	for {
		frame, err := reader.Next()
		if err == nil {
			t.cfg.Observer.PeerReceived(s.link.route.peer.Load().Label(), t.cfg.label(), frame.Bytes())
			err = s.handleFrame(frame)
		}
		if err != nil {
			if wire.Broken(err) {
				t.recordRejection("refused "+s.link.route.peer.Load().ID.String(), rejectionOf(err, s.conn.RemoteAddr().String()))
			}
			return closedBy(err)
		}
	}
}

// handleFrame handles one response frame.
func (s *session) handleFrame(frame wire.Frame) error {
	t := s.link.route.t
	switch {
	case frame.Kind == wire.KindPong:
		stamp, err := wire.DecodePong(frame.Body)
		if err != nil {
			return err
		}
		if s.stamp.CompareAndSwap(stamp, 0) && s.link.class == transport.Control {
			s.link.route.measured(time.Since(t.started) - time.Duration(stamp))
		}
		return nil
	case frame.Kind == wire.KindReply && s.link.outbox != nil:
		reply, err := wire.DecodeReply(owned(frame))
		if err != nil {
			return err
		}
		s.singleUse.complete(reply.ID)
		s.link.outbox.Reply(reply)
		return nil
	case frame.Kind == wire.KindAgree:
		return s.handleOfferReply(frame.Body)
	}
	return fmt.Errorf("%w: unexpected response frame kind %d on %s connection",
		wire.ErrMalformed, frame.Kind, s.link.class)
}

// closedBy replaces io.EOF with a descriptive error.
func closedBy(err error) error {
	if errors.Is(err, io.EOF) {
		return errors.New("closed by peer")
	}
	return err
}

// idleTimeoutConn is a reader that resets the read deadline before each read.
type idleTimeoutConn struct {
	conn    net.Conn
	timeout time.Duration
}

// Read implements io.Reader.
func (p *idleTimeoutConn) Read(b []byte) (int, error) {
	p.conn.SetReadDeadline(time.Now().Add(p.timeout))
	return p.conn.Read(b)
}
