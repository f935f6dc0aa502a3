package config

import (
	"strings"
	"testing"
)

func TestConfigRejectsUnreachableNode(t *testing.T) {
	t.Parallel()
	const debian = "127.0.0.1 localhost\n127.0.1.1 h1.example.org h1\n"
	three := []Peer{{"n1", "h1:8410"}, {"n2", "h2:8410"}, {"n3", "10.0.0.3:8410"}}
	for name, c := range map[string]struct {
		cfg   Config
		hosts string
		want  string // error text, or warning text after a leading ?; empty for neither
	}{
		"Debian's own name":           {Config{Peers: three}, debian, "h1 resolves to 127.0.1.1 in /etc/hosts, so other members cannot reach this node: use --peer-listen 0.0.0.0:8410 or fix /etc/hosts"},
		"another loopback":            {Config{Peers: three}, "127.0.1.1 h1\n127.10.0.2 h2\n", "h1 resolves to 127.0.1.1"},
		"IPv6":                        {Config{Peers: three}, "::1 h1\n", "h1 resolves to ::1"},
		"to listen":                   {Config{Join: []string{"h2:8410"}, PeerListen: "H1:9000"}, debian, "H1 resolves to 127.0.1.1 in /etc/hosts, so other members cannot reach this node: use --peer-listen 0.0.0.0:9000"},
		"wildcard listen address":     {Config{Peers: three, PeerListen: "0.0.0.0:8410"}, debian, ""},
		"a right name":                {Config{Peers: three}, "10.0.0.1 h1\n", ""},
		"a name of the DNS":           {Config{Peers: three}, "127.0.0.1 localhost\n", ""},
		"all on one machine":          {Config{Peers: []Peer{{"n1", "h1:1"}, {"n2", "h1:2"}, {"n3", "localhost:3"}}}, debian, ""},
		"all on one machine, by name": {Config{Peers: []Peer{{"n1", "a:1"}, {"n2", "b:1"}}}, "127.0.0.1 a\n127.0.0.2 b\n", ""},
		"alone":                       {Config{PeerListen: "h1:8410"}, debian, ""},
		"clients":                     {Config{Peers: three, PeerListen: "0.0.0.0:8410", NATSListen: "h1:4222"}, debian, "?h1 resolves to 127.0.1.1 in /etc/hosts, so other hosts cannot reach --nats-listen"},
		"advertised to clients":       {Config{Peers: three, PeerListen: "0.0.0.0:8410", NATSAdvertise: "localhost:4222"}, debian, "?set --nats-advertise to an address"},
		"published HTTP port":         {Config{Peers: three, PeerListen: "0.0.0.0:8410", HTTPListen: "0.0.0.0:8411", HTTPAdvertise: "127.0.0.1:8412"}, debian, ""},
		"advertised to members":       {Config{Join: []string{"10.0.0.1:8410"}}, debian, "?this member advertises the loopback address 127.0.0.1:8410"},
	} {
		c.cfg.Name = "n1"
		if len(c.cfg.Peers) > 0 {
			orDefault(&c.cfg.PeerListen, c.cfg.Peers[0].Address)
			orDefault(&c.cfg.PeerAdvertise, c.cfg.Peers[0].Address)
		}
		orDefault(&c.cfg.PeerListen, DefaultPeerListen)
		orDefault(&c.cfg.PeerAdvertise, c.cfg.PeerListen)
		err := c.cfg.checkReachableWith(c.hosts)
		said := "?" + strings.Join(c.cfg.Warnings, "\n")
		if err != nil {
			said = err.Error()
		}
		if want, doubt := strings.CutPrefix(c.want, "?"); doubt != strings.HasPrefix(said, "?") && c.want != "" || !strings.Contains(said, want) || c.want == "" && said != "?" {
			t.Errorf("%s: %q, want %q", name, said, c.want)
		}
	}
}
