package tcp

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

// writer writes to a connection in blocks, each with its own deadline, to distinguish a slow peer
// from a dead one. If a block was partially written when its deadline expired, the deadline
// restarts. Over TLS, a timed-out record breaks the connection regardless. A writer is not safe for
// concurrent use.
type writer struct {
	conn net.Conn
	cfg  *Config
	// vectored is true if the connection supports writev.
	vectored bool

	all, block net.Buffers // reused to avoid allocations
}

func newWriter(conn net.Conn, cfg *Config) writer {
	return writer{conn: conn, cfg: cfg, vectored: vectored(conn)}
}

// vectored reports whether net.Buffers uses a single writev call for conn. On other connections,
// such as TLS, each buffer is written separately and produces its own record and packet.
func vectored(conn net.Conn) bool {
	switch conn.(type) {
	case *net.TCPConn, *net.UnixConn:
		return true
	}
	return false
}

// pieces returns an empty, reusable slice for passing to write.
func (w *writer) pieces() [][]byte { return w.all[:0] }

// write sends the pieces in order and, on success, counts the bytes under label. An empty label
// disables counting, because unknown peers must not create metric labels. write modifies the pieces
// slice but not the data.
func (w *writer) write(pieces [][]byte, label string) error {
	w.all = pieces
	defer clear(pieces)
	total := 0
	for _, p := range pieces {
		total += len(p)
	}
	for left := total; left > 0; {
		w.conn.SetWriteDeadline(time.Now().Add(w.cfg.RequestTimeout))
		written, err := w.writeBlock(pieces)
		if err != nil && (written == 0 || !errors.Is(err, os.ErrDeadlineExceeded)) {
			return fmt.Errorf("send: %w", err)
		}
		left -= written
		pieces = skipBytes(pieces, written)
	}
	if total > 0 && label != "" {
		w.cfg.Observer.PeerSent(label, w.cfg.label(), total)
	}
	return nil
}

// writeBlock writes up to BlockSize bytes of the pieces, stopping at the deadline.
func (w *writer) writeBlock(pieces [][]byte) (written int, err error) {
	room := w.cfg.BlockSize
	first := pieces[0][:min(len(pieces[0]), room)]
	if !w.vectored || len(first) == room || len(pieces) == 1 {
		return w.conn.Write(first)
	}
	w.block = w.block[:0]
	for _, p := range pieces {
		p = p[:min(len(p), room)]
		w.block = append(w.block, p)
		room -= len(p)
		if room == 0 {
			break
		}
	}
	all := w.block // WriteTo consumes w.block
	defer func() { clear(all); w.block = all }()
	n, err := w.block.WriteTo(w.conn)
	return int(n), err
}

// skipBytes removes the first n bytes and any leading empty pieces.
func skipBytes(pieces [][]byte, n int) [][]byte {
	for len(pieces) > 0 && n >= len(pieces[0]) {
		n -= len(pieces[0])
		pieces = pieces[1:]
	}
	if len(pieces) > 0 {
		pieces[0] = pieces[0][n:]
	}
	return pieces
}
