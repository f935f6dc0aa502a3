package config

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/base/dns"
)

// dnsResponse is the response code and the SRV records for one name.
type dnsResponse struct {
	code    byte
	records []net.SRV
}

const dnsServerFailure, dnsNoSuchName = 2, 3

// startDNS runs a DNS server on loopback, and returns a resolver that queries only that server.
func startDNS(t *testing.T, zone map[string]dnsResponse) *net.Resolver {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(func() { conn.Close(); running.Wait() })
	running.Go(func() {
		for query := make([]byte, 1500); ; {
			n, from, err := conn.ReadFrom(query)
			if err != nil {
				return
			}
			_, _ = conn.WriteTo(respondDNS(query[:n], zone), from) // the resolver retries
		}
	})
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", conn.LocalAddr().String())
	}}
}

// respondDNS encodes the response to a query with one question (RFC 1035, section 4.1).
func respondDNS(query []byte, zone map[string]dnsResponse) []byte {
	const headerBytes = 12
	name, end := "", headerBytes
	for ; query[end] != 0; end += 1 + int(query[end]) {
		name += string(query[end+1:][:query[end]]) + "."
	}
	r, ok := zone[name]
	if !ok {
		r.code = dnsNoSuchName
	}
	out := []byte{query[0], query[1], 0x85, 0x80 | r.code, 0, 1, 0, byte(len(r.records)), 0, 0, 0, 0}
	out = append(out, query[headerBytes:end+5]...)
	for _, srv := range r.records {
		var target []byte
		for label := range strings.FieldsFuncSeq(srv.Target, func(r rune) bool { return r == '.' }) {
			target = append(append(target, byte(len(label))), label...)
		}
		// A pointer to the question's name, type SRV, class IN, a TTL of 0, and the record's data.
		for _, field := range []uint16{0xc000 | headerBytes, 33, 1, 0, 0, uint16(7 + len(target)), srv.Priority, srv.Weight, srv.Port} {
			out = binary.BigEndian.AppendUint16(out, field)
		}
		out = append(append(out, target...), 0)
	}
	return out
}

func TestJoinResolvesSRVNames(t *testing.T) {
	t.Parallel()
	resolver := startDNS(t, map[string]dnsResponse{
		"_coordd._tcp.two.test.":         {records: []net.SRV{{Target: "n2.test.", Port: 8412, Priority: 2}, {Target: "N1.test.", Port: 8411, Priority: 1}}},
		"_coordd._tcp.malformed.test.":   {records: []net.SRV{{Target: "a b.test.", Port: 1}, {Target: "n3.test.", Port: 8410}}},
		"_coordd._tcp.unusable.test.":    {records: []net.SRV{{Target: ".", Port: 8410}, {Target: "n1.test."}}},
		"_coordd._tcp.portless.test.":    {records: []net.SRV{{Target: "n1.test."}, {Target: "n3.test.", Port: 8410}}},
		"_coordd._tcp.unavailable.test.": {records: []net.SRV{{Target: "."}}},
		"_coordd._tcp.empty.test.":       {},
		"_coordd._tcp.broken.test.":      {code: dnsServerFailure},
	})
	// Only these results show that no further member is published.
	definite := []string{"unavailable", "empty", "missing", "missing two empty"}
	for _, c := range []struct{ domains, addresses, err string }{
		{"two", "n1.test:8411 n2.test:8412", ""},
		{"malformed", "n3.test:8410", "failed to resolve SRV name _coordd._tcp.malformed.test.: "},
		{"portless", "n3.test:8410", "has no port for n1.test"},
		{"unavailable", "", "has no record with a host and a port"},
		{"missing broken two", "n1.test:8411 n2.test:8412", "failed to resolve SRV name"},
		{"unusable", "", "SRV name _coordd._tcp.unusable.test. has no record with a host and a port"},
		{"empty", "", "SRV name _coordd._tcp.empty.test. has no records"},
		{"missing", "", "SRV name _coordd._tcp.missing.test. has no records"},
		{"broken", "", "failed to resolve SRV name _coordd._tcp.broken.test.: "},
		{"missing two empty", "n1.test:8411 n2.test:8412", "each member; SRV name _coordd._tcp.empty.test. has no records"},
	} {
		cfg := Config{Resolver: resolver}
		for domain := range strings.FieldsSeq(c.domains) {
			cfg.Join = append(cfg.Join, "_coordd._tcp."+domain+".test.")
		}
		addresses, err := cfg.JoinDiscovery()(t.Context())
		if strings.Join(addresses, " ") != c.addresses || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: got %q, %v; want %q, %q", c.domains, addresses, err, c.addresses, c.err)
		}
		if got, want := dns.NotFound(err), slices.Contains(definite, c.domains); got != want {
			t.Errorf("%s: NotFound(%v) returned %t, want %t", c.domains, err, got, want)
		}
	}
}

func TestJoinValidatesEntries(t *testing.T) {
	t.Parallel()
	for entries, want := range map[string]string{
		"_coordd":                 `--join: invalid SRV name "_coordd": must be _service._protocol.domain`,
		"_coordd.example.test":    "invalid SRV name",
		"_coordd._tcp.":           "invalid SRV name",
		"_coordd._tcp.a..test":    "invalid SRV name",
		"example.test":            "must be host:port",
		"_user:secret@a.test":     "must not contain credentials",
		"_a._tcp.b,_A._tcp.b":     "_a._tcp.b is listed twice",
		"127.0.0.1:1,127.0.0.1:1": "127.0.0.1:1 is listed twice",
	} {
		cfg := Config{Join: strings.Split(entries, ",")}
		if err := cfg.completeJoin(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", entries, err, want)
		}
	}
}

func TestJoinMixesAddressesAndSRVNames(t *testing.T) {
	t.Parallel()
	cfg := Config{Name: "n4", DataDir: t.TempDir(), LogLevel: "info", LogFormat: "text", Join: []string{"_Coordd._tcp.example.test", "127.0.0.1:7001"}}
	if err := cfg.Complete(); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(cfg.JoinAddresses(), []string{"127.0.0.1:7001"}) || !slices.Equal(cfg.NATSRoutes, []string{"127.0.0.1:9001"}) || cfg.JoinDiscovery() == nil {
		t.Errorf("got addresses %q and routes %q, want one of each and a discovery function", cfg.JoinAddresses(), cfg.NATSRoutes)
	}
	if cfg.Join = cfg.JoinAddresses(); cfg.JoinDiscovery() != nil {
		t.Error("got a discovery function without an SRV name")
	}
}
