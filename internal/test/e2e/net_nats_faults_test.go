//go:build net

package e2e

import (
	"slices"
	"syscall"

	"github.com/coordd/coordd/internal/test/testenv"
)

// natsLayout describes the servers s1 to s3, and how the nodes and clients use them.
type natsLayout struct {
	name   string
	leaves bool   // the servers are leaf nodes of a hub, instead of a cluster
	oneURL bool   // a node's settings list only its first server
	shared string // the first server of all nodes; if empty, each node has its own
}

var natsLayouts = []natsLayout{
	{name: "cluster, one URL", oneURL: true},
	{name: "cluster, all URLs"},
	{name: "cluster, one URL, same server", oneURL: true, shared: "s1"},
	{name: "cluster, all URLs, same server", shared: "s1"},
	{name: "leaves, one URL", leaves: true, oneURL: true},
	{name: "leaves, all URLs", leaves: true},
	{name: "leaves, all URLs, same server", leaves: true, shared: "s1"},
	{name: "leaves, nodes on the hub", leaves: true, oneURL: true, shared: hubHost},
}

// natsEffect is what a fault does to a node that stays on the server.
type natsEffect int

const (
	disablesNode  natsEffect = iota
	isolatesNode             // from the other servers
	mayAffectNode            // depending on the node's traffic, or on the server's choice
	sparesNode               // the node must not even reconnect
)

// natsFault is a fault of one server.
type natsFault struct {
	name   string
	effect natsEffect
	begin  func(g *grayCluster, s *natsHost) (end func())
}

var (
	serverKilled = natsFault{"killed", disablesNode, func(_ *grayCluster, s *natsHost) func() {
		s.kill()
		return s.start
	}}
	serverFrozen = natsFault{"frozen", disablesNode, func(_ *grayCluster, s *natsHost) func() {
		s.signal(syscall.SIGSTOP)
		return func() { s.signal(syscall.SIGCONT) }
	}}
	serverCutOff = natsFault{"cut off", isolatesNode, func(g *grayCluster, s *natsHost) func() {
		var cuts []cut
		for _, other := range g.f.hosts {
			cuts = append(cuts, both(s.host, other, portExternalNATS)...)
		}
		g.f.cuts(cuts...)
		return g.f.heal
	}}
	serverLameDuck = natsFault{"lame duck", disablesNode, func(g *grayCluster, s *natsHost) func() {
		s.signal(syscall.SIGUSR2)
		testenv.Must(g.t, s.proc.Wait())
		return s.start
	}}
	optionalDenied = natsFault{"discovery denied", sparesNode, reloadWith(deny("NODE", "subscribe", "$SRV.>"))}
)

// lastingSettings make a server useless to nodes, which must then use the other servers.
var lastingSettings = []natsFault{
	{"commands denied", disablesNode, reloadWith(deny("NODE", "subscribe", "coord.v1.>"))},
	{"responses denied", disablesNode, reloadWith(deny("NODE", "publish", "_INBOX.>"))},
	{"max_connections", disablesNode, reloadWith(serverLimit("max_connections: -1"))},
	{"account max_subscriptions", disablesNode, reloadWith(accountLimit("max_subscriptions: 1"))},
	// NATS cannot reload this limit.
	{"max_subscriptions", disablesNode, func(g *grayCluster, s *natsHost) func() {
		s.restart(serverLimit("max_subscriptions: 5").apply(g.t, s.config))
		return s.start
	}},
}

// briefSettings reject some requests for as long as they last.
var briefSettings = []natsFault{
	{"node inbox denied", disablesNode, reloadWith(deny("NODE", "subscribe", "_INBOX.coordd.>"))},
	{"client inbox denied", sparesNode, reloadWith(deny("CLIENT_OF_A", "subscribe", "_INBOX.app.>"))},
	{"client events denied", sparesNode, reloadWith(deny("CLIENT_OF_A", "subscribe", "coord.v1.default.evt.>"))},
	{"client renewals denied", sparesNode, reloadWith(deny("CLIENT_OF_A", "publish", "coord.v1.default.session.*"))},
	{"account max_connections", mayAffectNode, reloadWith(accountLimit("max_connections: 1"))},
	{"max_payload 1024", mayAffectNode, reloadWith(serverLimit("max_payload: 1024"))},
	{"max_payload 16", mayAffectNode, reloadWith(serverLimit("max_payload: 16"))},
}

func reloadWith(edit natsEdit) func(*grayCluster, *natsHost) func() {
	return func(g *grayCluster, s *natsHost) func() {
		s.reload(edit.apply(g.t, s.config))
		return func() { s.reload(s.config) }
	}
}

// natsTarget selects the faulty servers.
type natsTarget string

const (
	leaderServer   natsTarget = "leader"
	followerServer natsTarget = "follower"
	clientServer   natsTarget = "clients" // s1
	hubServer      natsTarget = "hub"
	allServers     natsTarget = "all servers"
)

type natsCase struct {
	layout natsLayout
	fault  natsFault
	target natsTarget
	outage bool // no client can avoid the fault, so it is brief
}

func (c natsCase) name() string { return c.layout.name + ", " + string(c.target) + ", " + c.fault.name }

func natsCases() (cases []natsCase) {
	for _, layout := range natsLayouts {
		add := func(target natsTarget, outage bool, faults ...natsFault) {
			for _, fault := range faults {
				cases = append(cases, natsCase{layout, fault, target, outage})
			}
		}
		ofProcess := []natsFault{serverLameDuck, serverKilled, serverFrozen, serverCutOff}
		if layout.shared != "" {
			add(clientServer, false, ofProcess...)
			continue
		}
		add(leaderServer, false, ofProcess...)
		add(followerServer, false, ofProcess...)
		if layout.leaves {
			add(hubServer, true, serverKilled, serverFrozen)
		}
		// One layout in which nodes can move, and one in which they cannot.
		if layout.leaves == layout.oneURL {
			add(leaderServer, false, lastingSettings...)
			add(allServers, false, optionalDenied)
			add(allServers, true, slices.Concat(lastingSettings, briefSettings)...)
		}
	}
	return cases
}
