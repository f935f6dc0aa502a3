//go:build net

package e2e

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/coordd/coordd/internal/test/testenv"
)

// natsHost is an external NATS server on its own host.
type natsHost struct {
	t    *testing.T
	host string
	line string // arguments of the helper process
	proc *testenv.Process
}

// serveNATS is the helper's main function. It runs a NATS server until it is killed.
func serveNATS(line string) error {
	fields := strings.Split(line, " ")
	host, port, err := splitPort(fields[1])
	if err != nil {
		return err
	}
	_, cluster, err := splitPort(fields[2])
	if err != nil {
		return err
	}
	opts := &server.Options{ServerName: fields[0], Host: host, Port: port, NoLog: true, NoSigs: true,
		PingInterval: 5 * time.Second, MaxPingsOut: 2,
		Cluster: server.ClusterOpts{Name: "outside", Host: host, Port: cluster, PingInterval: 5 * time.Second, MaxPingsOut: 2}}
	for _, r := range strings.Split(fields[3], ",") {
		opts.Routes = append(opts.Routes, &url.URL{Scheme: "nats-route", Host: r})
	}
	s, err := server.NewServer(opts)
	if err != nil {
		return err
	}
	s.Start()
	if !s.ReadyForConnections(10 * time.Second) {
		return fmt.Errorf("the NATS server %s is not ready", fields[0])
	}
	s.WaitForShutdown()
	return nil
}

func splitPort(addr string) (host string, port int, err error) {
	host, p, _ := strings.Cut(addr, ":")
	port, err = strconv.Atoi(p)
	return host, port, err
}

func (h *natsHost) start() {
	h.t.Helper()
	exe, err := os.Executable()
	if err != nil {
		h.t.Fatal(err)
	}
	cmd := exec.Command("ip", "netns", "exec", h.host, exe)
	cmd.Env = append(os.Environ(), envNATS+"="+h.line)
	cmd.Stderr = os.Stderr
	if h.proc, err = testenv.Launch(cmd, os.DevNull); err != nil {
		h.t.Error(err)
	}
}

func (h *natsHost) kill() {
	if h.proc != nil {
		h.proc.Kill()
	}
}

// TestNetExternalNATS runs three nodes with three external NATS servers.
func TestNetExternalNATS(t *testing.T) {
	f := newFabric(t, "n1", "n2", "n3", "s1", "s2", "s3")
	var servers []*natsHost
	var routes []string
	for _, h := range f.hosts[3:] {
		routes = append(routes, f.at(h, portExternalNATS))
	}
	for _, h := range f.hosts[3:] {
		s := &natsHost{t: t, host: h, line: fmt.Sprintf("%s %s %s %s", h, f.at(h, portNATS), f.at(h, portExternalNATS), strings.Join(routes, ","))}
		s.start()
		t.Cleanup(s.kill)
		servers = append(servers, s)
	}
	r := newRun(t, f, 3, true, nil, 6)
	r.runAll(externalNATSShapes(servers), *flagNetFor/4)
	r.finish()
}

func externalNATSShapes(servers []*natsHost) []shape {
	fromNATS := func(x *activeFault, nodes ...*node) (cs []cut) {
		for _, nd := range nodes {
			for _, s := range servers {
				cs = append(cs, both(nd.Name, s.host)...)
			}
		}
		return cs
	}
	restart := func(x *activeFault, which ...*natsHost) {
		for _, s := range which {
			s.kill()
			x.undo = append(x.undo, s.start)
		}
	}
	return []shape{
		{"external NATS: one server killed and restarted", held, true, func(x *activeFault) { restart(x, servers[x.rnd.IntN(3)]) }},
		{"external NATS: all servers killed and restarted", 2 * held, false, func(x *activeFault) { restart(x, servers...) }},
		{"external NATS: a server frozen (SIGSTOP)", held, true, func(x *activeFault) { x.freeze(servers[x.rnd.IntN(3)].proc) }},
		{"external NATS: a server is black-holed", held, true, func(x *activeFault) {
			s := servers[x.rnd.IntN(3)].host
			cs := both(clientsHost, s)
			for _, h := range x.f.hosts {
				if h != s {
					cs = append(cs, both(h, s)...)
				}
			}
			x.f.cuts(cs...)
		}},
		{"external NATS: the servers cut from each other", 2 * held, true, func(x *activeFault) {
			x.f.cuts(append(append(both("s1", "s2"), both("s2", "s3")...), both("s1", "s3")...)...)
		}},
		{"external NATS: leader cut from NATS only", 2 * held, true, func(x *activeFault) { x.f.cuts(fromNATS(x, x.leader)...) }},
		{"external NATS: a follower cut from NATS only", held, true, func(x *activeFault) { x.f.cuts(fromNATS(x, x.rest[0])...) }},
		{"external NATS: all nodes cut from NATS", 2 * held, false, func(x *activeFault) { x.f.cuts(fromNATS(x, x.Members...)...) }},
		{"external NATS: leader cut from the other nodes, not from NATS", held, true, func(x *activeFault) { x.f.cuts(partition(x.a(), x.rest)...) }},
		{"external NATS: one way, leader to NATS", 2 * held, true, func(x *activeFault) {
			var cs []cut
			for _, s := range servers {
				cs = append(cs, cut{from: x.leader.Name, to: s.host})
			}
			x.f.cuts(cs...)
		}},
	}
}
