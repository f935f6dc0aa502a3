package dnstest

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// Lookup returns a name's IPv4 addresses for a client. The server responds with NXDOMAIN if there
// is no address, and with SERVFAIL if failed is true.
type Lookup func(client netip.Addr, name string) (addresses []string, failed bool)

// Serve runs a name server on port 53 of an address until the test ends. Calls of lookup do not
// overlap.
func Serve(t testing.TB, address netip.Addr, lookup Lookup) {
	t.Helper()
	conn, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(address, 53)))
	testenv.Must(t, err)
	done := make(chan struct{})
	t.Cleanup(func() {
		conn.Close()
		<-done
	})
	go func() {
		defer close(done)
		for query := make([]byte, 1500); ; {
			n, from, err := conn.ReadFromUDPAddrPort(query)
			if err != nil {
				return
			}
			response := respond(query[:n], from.Addr().Unmap(), lookup)
			_, _ = conn.WriteToUDPAddrPort(response, from) // the client's host may be gone
		}
	}()
}

// respond returns the response to a well-formed query with one question (RFC 1035, section 4).
func respond(query []byte, client netip.Addr, lookup Lookup) []byte {
	const headerBytes, typeA, serverFailure, noSuchName = 12, 1, 2, 3
	const codeAt, answersAt = 3, 7
	var labels []string
	end := headerBytes
	for ; query[end] != 0; end += 1 + int(query[end]) {
		labels = append(labels, string(query[end+1:][:query[end]]))
	}
	response := slices.Concat(query[:2], []byte{0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[headerBytes:end+5])
	addresses, failed := lookup(client, strings.Join(labels, "."))
	switch {
	case failed:
		response[codeAt] |= serverFailure
	case len(addresses) == 0:
		response[codeAt] |= noSuchName
	case binary.BigEndian.Uint16(query[end+1:]) == typeA:
		response[answersAt] = byte(len(addresses))
		for _, address := range addresses {
			response = append(response, 0xc0, headerBytes, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4)
			response = append(response, netip.MustParseAddr(address).AsSlice()...)
		}
	}
	return response
}
