package natsserver

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
)

// chunkReader is a connection that returns its data in fixed-size chunks.
type chunkReader struct {
	net.Conn
	rest []byte
	size int
}

func (p *chunkReader) Read(b []byte) (int, error) {
	if len(p.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(b, p.rest[:min(p.size, len(p.rest))])
	p.rest = p.rest[n:]
	return n, nil
}

// However the stream is split, the filter drops exactly the unwanted messages.
func TestIngressFilterDropsWholeMessages(t *testing.T) {
	t.Parallel()
	const flood = "_INBOX.flood.7"
	parts := []string{
		"INFO {\"server_id\":\"x\"}\r\n",
		"MSG coord.v1.a.lock.get.x 1 5\r\nhello\r\n",
		"MSG coord.v1.a.lock.get.x 1 " + flood + " 5\r\nMSG a\r\n",
		"MSG coord.v1.a.lock.get.x 1 _INBOX.other.7 12\r\nMSG a 1 b 3\r\n\r\n",
		"PING\r\n",
		"HMSG coord.v1.a.lock.get.x 1 " + flood + " 12 14\r\nNATS/1.0\r\n\r\nab\r\n",
		"HMSG coord.v1.a.lock.get.x 1 _INBOX.other.8 12 14\r\nNATS/1.0\r\n\r\nab\r\n",
		"HMSG coord.v1.a.lock.get.x 1 12 14\r\nNATS/1.0\r\n\r\nab\r\n",
		"MSG coord.v1.a.lock.get.x 1 " + flood + " 0\r\n\r\n",
		"MSG coord.v1.a.lock.get.x 1 " + flood + " 70000\r\n" + strings.Repeat("x", 70000) + "\r\n",
		"MSG coord.v1.a.lock.get.x 1 _INBOX.other.9 70000\r\n" + strings.Repeat("y", 70000) + "\r\n",
		"+OK\r\n",
	}
	var all, want string
	for _, p := range parts {
		if all += p; !strings.Contains(p, flood) {
			want += p
		}
	}
	for _, size := range []int{1, 2, 3, 7, 16, 61, 1000, 32 << 10, 1 << 20} {
		s := &ingressFilter{Conn: &chunkReader{rest: []byte(all), size: size}, shouldDrop: func(reply []byte) bool { return string(reply) == flood }}
		var got bytes.Buffer
		if _, err := io.CopyBuffer(struct{ io.Writer }{&got}, struct{ io.Reader }{s}, make([]byte, 4<<10)); err != nil {
			t.Fatal(err)
		}
		if got.String() != want {
			t.Errorf("chunks of %d: got %d bytes, want %d", size, got.Len(), len(want))
		}
	}
}
