package tcp

// directBytes limits how much a sender encodes and writes inline. Above the limit, waking the
// link's goroutine is cheaper than delaying the sender.
const directBytes = 64 << 10

// tryWriter is a connection that supports non-blocking writes. TryWrite writes as much of b as
// fits, possibly nothing. A TLS connection is not a tryWriter, because a partially written record
// must be completed, which can block.
type tryWriter interface {
	TryWrite(b []byte) (n int, err error)
}

// writeNow writes the queued messages on the calling goroutine, which is the Raft loop or the log
// writer. Waking another goroutine would cost as much as the write and add latency to every commit.
// writeNow never blocks, and returns false if the link's goroutine must take over: that goroutine
// is already writing, the socket buffer is full, or too much data is queued. Either way, messages
// are written in queue order.
func (s *session) writeNow() bool {
	if !s.mu.TryLock() {
		return false
	}
	defer s.mu.Unlock()
	l := s.link
	if s.inlineDisabled || len(s.rest) > 0 || l.queue.Bytes() > directBytes {
		return false
	}
	s.batch = l.queue.Drain(s.batch[:0], directBytes)
	if len(s.batch) == 0 {
		return true
	}
	s.frames.Refer = 0 // copy everything into one buffer
	for i := range s.batch {
		s.encode(&s.batch[i])
	}
	clear(s.batch)
	pieces := s.frames.Pieces(s.out.pieces())
	if len(pieces) == 0 { // all messages were too large
		return true
	}
	frames := pieces[0]
	n, _ := s.tryWriter.TryWrite(frames) // writeRest will see the same error
	if n > 0 {
		l.route.t.cfg.Observer.PeerSent(l.route.peer.Load().Label(), l.route.t.cfg.label(), n)
	}
	if n < len(frames) {
		s.rest = frames[n:]
		s.restMessages = len(s.batch)
		return false
	}
	s.frames.Reset(keepBytes)
	l.caughtUp()
	return true
}

// writeRest writes the remainder of a partial inline write. The caller must hold s.mu.
func (s *session) writeRest() error {
	if len(s.rest) == 0 {
		return nil
	}
	err := s.out.write(append(s.out.pieces(), s.rest), s.link.route.peer.Load().Label())
	if err != nil {
		s.link.route.countDropped(s.restMessages)
	}
	s.rest = nil
	s.restMessages = 0
	s.frames.Reset(keepBytes)
	return err
}

// stopInlineWrites disables inline writes and drops the remainder of a partial write.
func (s *session) stopInlineWrites() {
	s.link.live.CompareAndSwap(s, nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inlineDisabled = true
	s.link.route.countDropped(s.restMessages)
	s.rest = nil
	s.restMessages = 0
}
