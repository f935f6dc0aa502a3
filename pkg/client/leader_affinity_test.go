package client

import (
	"net/url"
	"testing"

	"github.com/nats-io/nats.go"
)

// A remote server may advertise a loopback address. The client must not send the user's password
// there.
func TestLeaderAffinityIgnoresAdvertisedLoopback(t *testing.T) {
	t.Parallel()
	var servers []nats.Server
	for _, s := range []string{"nats://127.0.0.1:4222", "nats://10.0.0.1:4222", "nats://localhost:4222", "nats://10.0.0.2:4222"} {
		u, err := url.Parse(s)
		check(t, err)
		servers = append(servers, nats.Server{URL: u})
	}
	f := &leaderAffinity{remote: true}
	pauses, chosen := 0, map[string]int{}
	for range 8 {
		s, backoff := f.selectServer(servers, nats.ServerInfo{})
		if s == nil {
			t.Fatal("the choice was left to nats.go")
		}
		if backoff > 0 {
			pauses++
		}
		chosen[s.URL.Host]++
	}
	if chosen["10.0.0.1:4222"] != 4 || chosen["10.0.0.2:4222"] != 4 || pauses != 3 {
		t.Errorf("8 attempts chose %v with %d backoffs, want each remote server 4 times with 3 backoffs", chosen, pauses)
	}
	if s, _ := new(leaderAffinity).selectServer(servers, nats.ServerInfo{}); s.URL != servers[0].URL {
		t.Errorf("a client with a local server chose %v, want %v", s.URL, servers[0].URL)
	}
	if s, _ := f.selectServer(servers[1:2], nats.ServerInfo{}); s != nil {
		t.Errorf("a client with one server chose %v, want to leave the choice to nats.go", s.URL)
	}
}
