package natsserver

import (
	"bytes"
	"net"
	"strconv"

	"github.com/nats-io/nats-server/v2/server"
)

// ingressFilter drops unwanted messages from the byte stream of a NATS server before the client
// library parses them. The client spends several times as much CPU on a request as the server does,
// so a flood would otherwise queue up between the two and delay all other requests.
type ingressFilter struct {
	net.Conn
	shouldDrop func(reply []byte) bool // called for each message with a reply subject

	line      []byte // incomplete control line
	remaining int    // remaining payload bytes, including CRLF
	drop      bool   // drop the current message
}

// filteredServer creates in-process connections with an ingressFilter.
type filteredServer struct {
	*server.Server
	shouldDrop func(reply []byte) bool
}

// InProcessConn implements nats.InProcessConnProvider.
func (s filteredServer) InProcessConn() (net.Conn, error) {
	conn, err := s.Server.InProcessConn()
	if err != nil {
		return nil, err
	}
	return &ingressFilter{Conn: conn, shouldDrop: s.shouldDrop}, nil
}

// Read implements net.Conn.
func (s *ingressFilter) Read(b []byte) (int, error) {
	for {
		k := copy(b, s.line)
		if k == len(b) { // not reached with valid control lines
			s.line = s.line[k:]
			return k, nil
		}
		s.line = s.line[:0]
		n, err := s.Conn.Read(b[k:])
		n = s.filter(b[:k+n])
		if n > 0 || err != nil {
			return n, err
		}
	}
}

// filter compacts the wanted bytes to the front of b and returns their length.
func (s *ingressFilter) filter(b []byte) (n int) {
	for rest := b; len(rest) > 0; {
		size := min(s.remaining, len(rest))
		if s.remaining > 0 {
			s.remaining -= size
		} else {
			size = bytes.IndexByte(rest, '\n') + 1
			if size == 0 {
				s.line = append(s.line, rest...)
				return n
			}
			var reply []byte
			reply, s.remaining = firstLine(rest[:size])
			s.drop = reply != nil && s.shouldDrop(reply)
		}
		if !s.drop {
			n += copy(b[n:], rest[:size])
		}
		rest = rest[size:]
	}
	return n
}

// firstLine parses a control line: "MSG subject sid [reply] bytes", or HMSG, which has the header
// size before the total size. Other lines have no payload.
func firstLine(line []byte) (reply []byte, body int) {
	fields := 4 // number of fields after MSG when a reply subject is present
	switch {
	case bytes.HasPrefix(line, []byte("MSG ")):
	case bytes.HasPrefix(line, []byte("HMSG ")):
		fields++
	default:
		return nil, 0
	}
	line = bytes.TrimRight(line, "\r\n")
	last := bytes.LastIndexByte(line, ' ')
	size, err := strconv.Atoi(string(line[last+1:]))
	if err != nil {
		return nil, 0
	}
	if bytes.Count(line, []byte(" ")) == fields {
		third := line
		for range 3 {
			_, third, _ = bytes.Cut(third, []byte(" "))
		}
		reply, _, _ = bytes.Cut(third, []byte(" "))
	}
	return reply, size + len("\r\n")
}
