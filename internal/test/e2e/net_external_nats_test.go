//go:build net

package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// TestNetExternalNATS runs three nodes with three external NATS servers.
func TestNetExternalNATS(t *testing.T) {
	f := newFabric(t, "n1", "n2", "n3", "s1", "s2", "s3")
	var servers []*natsHost
	var routes []string
	for _, h := range f.hosts[3:] {
		routes = append(routes, fmt.Sprintf("%q", "nats://"+f.at(h, portExternalNATS)))
	}
	for _, h := range f.hosts[3:] {
		const pings = `ping_interval: "5s", ping_max: 2`
		config := fmt.Sprintf("listen: %q, %s\ncluster {name: outside, listen: %q, routes: [%s], %[2]s}\n",
			f.at(h, portNATS), pings, f.at(h, portExternalNATS), strings.Join(routes, ", "))
		servers = append(servers, startNATSHost(t, natsServerBinary(t), h, config))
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
