package natsserver

import (
	"bytes"
	"net"
	"strconv"

	"github.com/nats-io/nats-server/v2/server"
)

// ingressFilter takes messages that nobody wants out of what a NATS server sends, before a client of it spends anything on them: to make
// a message of a request costs several times what the server's part does, so that in a flood they would pile up between the two,
// with everybody's behind them.
type ingressFilter struct {
	net.Conn
	unwanted func(reply []byte) bool // asked for each message with a reply subject

	line []byte // the beginning of a message's first line; its end has yet to come
	left int    // of the body of a message, and what ends it
	drop bool   // that body
}

// filteredServer makes such connections to a server in this process.
type filteredServer struct {
	*server.Server
	unwanted func(reply []byte) bool
}

// InProcessConn implements nats.InProcessConnProvider.
func (s filteredServer) InProcessConn() (net.Conn, error) {
	conn, err := s.Server.InProcessConn()
	if err != nil {
		return nil, err
	}
	return &ingressFilter{Conn: conn, unwanted: s.unwanted}, nil
}

// Read implements net.Conn.
func (s *ingressFilter) Read(b []byte) (int, error) {
	for {
		k := copy(b, s.line)
		if k == len(b) { // no line is that long
			s.line = s.line[k:]
			return k, nil
		}
		s.line = s.line[:0]
		n, err := s.Conn.Read(b[k:])
		if n = s.filter(b[:k+n]); n > 0 || err != nil {
			return n, err
		}
	}
}

// filter moves together what is wanted of b and returns how much that is.
func (s *ingressFilter) filter(b []byte) (n int) {
	for rest := b; len(rest) > 0; {
		size := min(s.left, len(rest))
		if s.left > 0 {
			s.left -= size
		} else {
			size = bytes.IndexByte(rest, '\n') + 1
			if size == 0 {
				s.line = append(s.line, rest...)
				return n
			}
			var reply []byte
			reply, s.left = firstLine(rest[:size])
			s.drop = reply != nil && s.unwanted(reply)
		}
		if !s.drop {
			n += copy(b[n:], rest[:size])
		}
		rest = rest[size:]
	}
	return n
}

// firstLine reads the line that begins a message: MSG subject sid [reply] bytes, or HMSG with the size of the headers before that of
// all. Other lines have no body.
func firstLine(line []byte) (reply []byte, body int) {
	fields := 4 // with a reply subject, behind the first word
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
