package fakedns

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
)

// Mode is the behavior of a Server.
type Mode int

// A Server responds with its records, responds with SERVFAIL, or does not respond.
const (
	Healthy Mode = iota
	Failing
	Silent
)

// Sizes and codes from RFC 1035, section 4.1.
const (
	headerBytes       = 12
	typeA             = 1
	codeServerFailure = 2
	codeNameError     = 3
)

// Server serves A records.
type Server struct {
	records map[string][]string

	mu       sync.Mutex
	mode     Mode
	resolved map[string]bool
}

// Install replaces net.DefaultResolver until the test ends, so the test must not run in parallel.
// records maps names, with a trailing dot, to IPv4 addresses.
func Install(t testing.TB, records map[string][]string) *Server {
	s := &Server{records: records, resolved: make(map[string]bool)}
	ended := t.Context()
	standard := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = standard })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		context.AfterFunc(ended, func() { server.Close() })
		go s.serve(server)
		return client, nil
	}}
	return s
}

// SetMode changes how the server handles later queries.
func (s *Server) SetMode(mode Mode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mode = mode
}

// Resolved reports whether the server has sent the addresses of a name.
func (s *Server) Resolved(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resolved[name]
}

// serve handles one query. A resolver uses the framing of TCP on a pipe.
func (s *Server) serve(conn net.Conn) {
	var size uint16
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	query := make([]byte, size)
	if _, err := io.ReadFull(conn, query); err != nil {
		return
	}
	if response := s.respond(query); response != nil {
		// The resolver may have abandoned the query.
		_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
	}
}

// respond returns the response to a query, or nil if the server is silent.
func (s *Server) respond(query []byte) []byte {
	var labels []string
	end := headerBytes
	for ; query[end] != 0; end += 1 + int(query[end]) {
		labels = append(labels, string(query[end+1:end+1+int(query[end])]))
	}
	name := strings.Join(labels, ".") + "."
	response := []byte{query[0], query[1], 0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0} // authoritative, one question
	response = append(response, query[headerBytes:end+5]...)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.mode == Silent:
		return nil
	case s.mode == Failing:
		response[3] |= codeServerFailure
	case s.records[name] == nil:
		response[3] |= codeNameError
	case binary.BigEndian.Uint16(query[end+1:]) == typeA:
		s.resolved[name] = true
		for _, address := range s.records[name] {
			response[7]++
			response = append(response, 0xc0, headerBytes, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4)
			response = append(response, netip.MustParseAddr(address).AsSlice()...)
		}
	}
	return response
}
