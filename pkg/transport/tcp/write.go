package tcp

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

// writer gives bytes to a connection block by block, each with a deadline: a peer that takes little is slow, one that
// takes nothing is dead. So a deadline that passes behind a part of the block starts anew; over TLS a record that is not
// taken in time ends the connection all the same. It is for one goroutine.
type writer struct {
	conn net.Conn
	cfg  *Config
	// vectored is true where the kernel takes many pieces of memory in one call.
	vectored bool

	all, block net.Buffers // kept for their memory
}

func newWriter(conn net.Conn, cfg *Config) writer {
	return writer{conn: conn, cfg: cfg, vectored: vectored(conn)}
}

// vectored reports whether net.Buffers are written to a connection with one call of writev. To any other one, as those of
// TLS, they go one by one, and each becomes a record and a packet.
func vectored(conn net.Conn) bool {
	switch conn.(type) {
	case *net.TCPConn, *net.UnixConn:
		return true
	}
	return false
}

// pieces returns an empty list to append to and give to write.
func (w *writer) pieces() [][]byte { return w.all[:0] }

// write sends pieces in their order. They are counted under the label when all are sent; empty: under nobody, since
// strangers must not become labels. The list of pieces is changed, what they hold is not.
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

// writeBlock writes the first BlockSize bytes of the pieces, or as many as are taken in time.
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
		if room -= len(p); room == 0 {
			break
		}
	}
	all := w.block // WriteTo moves w.block behind what was taken
	defer func() { clear(all); w.block = all }()
	n, err := w.block.WriteTo(w.conn)
	return int(n), err
}

// skipBytes returns the pieces without their first n bytes, and without empty ones in front.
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
