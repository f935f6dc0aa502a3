package tcp

// directBytes bounds what a sender encodes and writes itself. Beyond it, waking the link's goroutine costs less than the
// sender's time.
const directBytes = 64 << 10

// tryWriter is a connection that can be written to without waiting. It takes as much of b as there is room for, which may be
// nothing. One of TLS is none: a record that was begun has to be written whole, however long that takes.
type tryWriter interface {
	TryWrite(b []byte) (n int, err error)
}

// writeNow writes what waits on the goroutine of its caller, a core's loop or the writer of its log: to wake another one
// costs as much as the write, and time before each commit. It never waits. False: the link's goroutine has to go on, since
// it writes just now, the kernel has no room, or there is much to write. The order is that of the queue, whoever writes.
func (s *session) writeNow() bool {
	if !s.mu.TryLock() {
		return false
	}
	defer s.mu.Unlock()
	l := s.link
	if s.over || len(s.rest) > 0 || l.queue.Bytes() > directBytes {
		return false
	}
	s.batch = l.queue.Drain(s.batch[:0], directBytes)
	if len(s.batch) == 0 {
		return true
	}
	s.frames.Refer = 0 // one piece
	for i := range s.batch {
		s.encode(&s.batch[i])
	}
	clear(s.batch)
	pieces := s.frames.Pieces(s.out.pieces())
	if len(pieces) == 0 { // all were too large
		return true
	}
	frames := pieces[0]
	n, _ := s.tryWriter.TryWrite(frames) // whoever writes the rest learns of the error
	if n > 0 {
		l.route.t.cfg.Observer.PeerSent(l.route.peer.Load().Label(), l.route.t.cfg.label(), n)
	}
	if n < len(frames) {
		s.rest, s.late = frames[n:], len(s.batch)
		return false
	}
	s.frames.Reset(keepBytes)
	l.caughtUp()
	return true
}

// writeRest writes what a sender had to leave; s.mu is held.
func (s *session) writeRest() error {
	if len(s.rest) == 0 {
		return nil
	}
	err := s.out.write(append(s.out.pieces(), s.rest), s.link.route.peer.Load().Label())
	if err != nil {
		s.link.route.countDropped(s.late)
	}
	s.rest, s.late = nil, 0
	s.frames.Reset(keepBytes)
	return err
}

// stopInlineWrites ends the writing of senders. What they had to leave is lost.
func (s *session) stopInlineWrites() {
	s.link.live.CompareAndSwap(s, nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over = true
	s.link.route.countDropped(s.late)
	s.rest, s.late = nil, 0
}
