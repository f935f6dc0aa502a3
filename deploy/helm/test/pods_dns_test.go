//go:build pods && linux

package helmtest

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"golang.org/x/net/dns/dnsmessage"
)

const (
	nameServer = "10.244.0.1" // the address of the bridge
	// dnsCacheTTL is how long a pod keeps receiving the same response, as from the cache of CoreDNS.
	dnsCacheTTL = 5 * time.Second
)

// zone maps fully qualified names, without the final dot, to their addresses.
type zone map[string][]string

// dnsQuery identifies a pod's cached response.
type dnsQuery struct{ client, name string }

type dnsResponse struct {
	addresses []string
	expires   time.Time
}

func (k *cluster) dnsDir() string { return filepath.Join(k.dir, "dns") }

// startDNS writes the resolver files of the pods, and runs their name server until the test ends.
func (k *cluster) startDNS() {
	resolvConf := fmt.Sprintf("nameserver %s\nsearch %s.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n", nameServer, k.namespace)
	testenv.Must(k.t, os.MkdirAll(k.dnsDir(), 0o755))
	testenv.Must(k.t, os.WriteFile(filepath.Join(k.dnsDir(), "resolv.conf"), []byte(resolvConf), 0o644))
	testenv.Must(k.t, os.WriteFile(filepath.Join(k.dnsDir(), "hosts"), []byte("127.0.0.1 localhost\n"), 0o644))
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(nameServer), Port: 53})
	testenv.Must(k.t, err)
	context.AfterFunc(k.t.Context(), func() { conn.Close() })
	k.workers.Go(func() {
		cache := map[dnsQuery]dnsResponse{}
		for packet := make([]byte, 1500); ; {
			n, from, err := conn.ReadFromUDPAddrPort(packet)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if err := m.Unpack(packet[:n]); err != nil || len(m.Questions) != 1 {
				k.t.Errorf("decoding a DNS query returned %d questions and %v, want one question", len(m.Questions), err)
				continue
			}
			k.respondDNS(&m, from.Addr().Unmap().String(), cache)
			response, err := m.Pack()
			k.check(err)
			_, _ = conn.WriteToUDPAddrPort(response, from) // the pod may be gone
		}
	})
}

// respondDNS turns a query into its response.
func (k *cluster) respondDNS(m *dnsmessage.Message, client string, cache map[dnsQuery]dnsResponse) {
	k.mu.Lock()
	defer k.mu.Unlock()
	m.Response = true
	m.Authoritative = true
	m.Additionals = nil
	if k.dnsFails {
		m.RCode = dnsmessage.RCodeServerFailure
		return
	}
	records, frozen := k.frozenHosts[client]
	if !frozen {
		records = k.hosts
	}
	question := m.Questions[0]
	query := dnsQuery{client, strings.TrimSuffix(question.Name.String(), ".")}
	if time.Now().After(cache[query].expires) {
		cache[query] = dnsResponse{records[query.name], time.Now().Add(dnsCacheTTL)}
	}
	addresses := cache[query].addresses
	if len(addresses) == 0 {
		m.RCode = dnsmessage.RCodeNameError
	}
	if question.Type != dnsmessage.TypeA {
		return
	}
	for _, address := range addresses {
		m.Answers = append(m.Answers, dnsmessage.Resource{
			Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET},
			Body:   &dnsmessage.AResource{A: netip.MustParseAddr(address).As4()},
		})
	}
}

func (k *cluster) setDNSDelay(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dnsDelay = d
}

// setDNSFails sets whether the name server responds to every query with SERVFAIL.
func (k *cluster) setDNSFails(fails bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dnsFails = fails
}

// freezeDNS makes the running pods keep their current records. Later pods get new ones.
func (k *cluster) freezeDNS() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.frozenHosts = map[string]zone{}
	for _, p := range k.pods {
		k.frozenHosts[p.Status.PodIP] = k.hosts
	}
}
