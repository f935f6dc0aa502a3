//go:build net

package e2e

import (
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// held is the duration of most faults.
const held = 2 * time.Second

// TestNetThree applies every partition shape to three nodes.
func TestNetThree(t *testing.T) {
	r := newRun(t, newFabric(t, "n1", "n2", "n3"), 3, false, nil, 3)
	r.runAll(append(threeShapes(), gentleShapes()...), *flagNetFor/4)
	r.finish()
}

// TestNetFive applies the partition shapes that need five nodes.
func TestNetFive(t *testing.T) {
	r := newRun(t, newFabric(t, "n1", "n2", "n3", "n4", "n5"), 5, false, nil, 5)
	r.runAll(fiveShapes(), *flagNetFor/4)
	r.finish()
}

// partition separates two sets of nodes in both directions.
func partition(a, b []*node, ports ...int) (cs []cut) {
	for _, x := range a {
		for _, y := range b {
			cs = append(cs, both(x.Name, y.Name, ports...)...)
		}
	}
	return cs
}

// oneWay drops the traffic from the nodes in a to those in b.
func oneWay(a, b []*node) (cs []cut) {
	for _, x := range a {
		for _, y := range b {
			cs = append(cs, cut{from: x.Name, to: y.Name})
		}
	}
	return cs
}

// isolate cuts a node off from all other nodes and from the clients.
func (x *activeFault) isolate(nd *node, ports ...int) []cut {
	cs := both(clientsHost, nd.Name, ports...)
	for _, other := range x.Members {
		if other != nd {
			cs = append(cs, both(nd.Name, other.Name, ports...)...)
		}
	}
	return cs
}

func (x *activeFault) a() []*node { return []*node{x.leader} }

// threeShapes are the faults for three nodes: the leader A and the followers B and C. Unless noted
// otherwise, clients can reach all three.
func threeShapes() []shape {
	return []shape{
		{"3 nodes: leader in the minority", held, true, func(x *activeFault) { x.f.cuts(partition(x.a(), x.rest)...) }},
		{"3 nodes: follower cut off", held, true, func(x *activeFault) { x.f.cuts(partition(x.rest[:1], append(x.a(), x.rest[1]))...) }},
		{"3 nodes: every node isolated", held, false, func(x *activeFault) {
			x.f.cuts(append(partition(x.a(), x.rest), partition(x.rest[:1], x.rest[1:])...)...)
		}},
		{"3 nodes: one way, traffic from the leader is lost", held, true, func(x *activeFault) { x.f.cuts(oneWay(x.a(), x.rest)...) }},
		{"3 nodes: one way, traffic to the leader is lost", held, true, func(x *activeFault) { x.f.cuts(oneWay(x.rest, x.a())...) }},
		{"3 nodes: one way, leader to one follower", held, true, func(x *activeFault) { x.f.cuts(oneWay(x.a(), x.rest[:1])...) }},
		{"3 nodes: one way, one follower to the leader", held, true, func(x *activeFault) { x.f.cuts(oneWay(x.rest[:1], x.a())...) }},
		{"3 nodes: one way, traffic from one follower is lost", held, true, func(x *activeFault) {
			x.f.cuts(oneWay(x.rest[:1], append(x.a(), x.rest[1]))...)
		}},
		{"3 nodes: partial, leader and one follower, both reach the third", held, true, func(x *activeFault) { x.f.cuts(partition(x.a(), x.rest[:1])...) }},
		{"3 nodes: partial, the followers, both reach the leader", held, true, func(x *activeFault) { x.f.cuts(partition(x.rest[:1], x.rest[1:])...) }},
		{"3 nodes: leader cut from NATS only (clients and routes)", 2 * held, true, func(x *activeFault) { x.f.cuts(x.isolate(x.leader, portNATS, portRoutes)...) }},
		{"3 nodes: leader cut from NATS routes only", 2 * held, true, func(x *activeFault) { x.f.cuts(partition(x.a(), x.rest, portRoutes)...) }},
		{"3 nodes: all NATS routes cut, peers connected", 2 * held, true, func(x *activeFault) {
			x.f.cuts(append(partition(x.a(), x.rest, portRoutes), partition(x.rest[:1], x.rest[1:], portRoutes)...)...)
		}},
		{"3 nodes: follower cut from peers only", held, true, func(x *activeFault) {
			x.f.cuts(partition(x.rest[:1], append(x.a(), x.rest[1]), portPeer)...)
		}},
		{"3 nodes: leader cut from peers only", held, true, func(x *activeFault) { x.f.cuts(partition(x.a(), x.rest, portPeer)...) }},
		{"3 nodes: follower cut from NATS only", held, true, func(x *activeFault) { x.f.cuts(x.isolate(x.rest[0], portNATS, portRoutes)...) }},
		{"3 nodes: the leader is black-holed", held, true, func(x *activeFault) { x.f.cuts(x.isolate(x.leader)...) }},
		{"3 nodes: a follower is black-holed", held, true, func(x *activeFault) { x.f.cuts(x.isolate(x.rest[0])...) }},
		{"3 nodes: one node is black-holed, then the leader is killed", held, false, func(x *activeFault) {
			x.f.cuts(x.isolate(x.rest[0])...)
			x.kill(x.leader)
		}},
		{"3 nodes: leader has no route to the others (blackhole)", held, true, func(x *activeFault) {
			for _, o := range x.rest {
				x.f.blackhole(x.leader.Name, o.Name)
			}
		}},
		{"3 nodes: leader's link down", held, true, func(x *activeFault) { x.f.unplug(x.leader.Name) }},
		{"3 nodes: a follower's link down", held, true, func(x *activeFault) { x.f.unplug(x.rest[0].Name) }},
		{"3 nodes: leader's link flaps", 2 * held, false, func(x *activeFault) { x.flap(x.leader) }},
		{"3 nodes: a follower's link flaps", 2 * held, true, func(x *activeFault) { x.flap(x.rest[0]) }},
		{"3 nodes: leader's connections are reset", 300 * time.Millisecond, false, func(x *activeFault) { x.f.cuts(rejected(x.isolate(x.leader))...) }},
		{"3 nodes: all connections are reset", 300 * time.Millisecond, false, func(x *activeFault) {
			var cs []cut
			for _, nd := range x.Members {
				cs = append(cs, x.isolate(nd)...)
			}
			x.f.cuts(rejected(cs)...)
		}},
		{"3 nodes: leader killed with its NATS and restarted", held, true, func(x *activeFault) { x.kill(x.leader) }},
		{"3 nodes: leader shut down with its NATS and restarted", held, true, func(x *activeFault) {
			x.leader.Terminate(x.t)
			x.restartAfter(x.leader)
		}},
		{"3 nodes: leader frozen (SIGSTOP) with its NATS", held, true, func(x *activeFault) {
			x.freeze(x.leader.Process())
		}},
	}
}

// gentleShapes degrade links without disconnecting anything.
func gentleShapes() []shape {
	return []shape{
		{"3 nodes: a slow follower, 200 kbit/s inbound", 2 * held, true, func(x *activeFault) { x.f.slow(x.rest[0].Name, 200) }},
		{"3 nodes: a slow leader, 500 kbit/s inbound", 2 * held, true, func(x *activeFault) { x.f.slow(x.leader.Name, 500) }},
		{"3 nodes: MTU of one lowered to 576", 2 * held, true, func(x *activeFault) { x.f.mtu(x.rest[0].Name, 576) }},
		{"3 nodes: long packets to a follower are lost (MTU black hole)", 2 * held, true, func(x *activeFault) {
			var cs []cut
			for _, c := range oneWay(append(x.a(), x.rest[1]), x.rest[:1]) {
				c.above = 576
				cs = append(cs, c)
			}
			x.f.cuts(cs...)
		}},
		{"3 nodes: 10 % of the packets between nodes are lost", 2 * held, true, func(x *activeFault) { x.f.cuts(x.lossy(10)...) }},
		{"3 nodes: 40 % of the packets between nodes are lost", 2 * held, false, func(x *activeFault) { x.f.cuts(x.lossy(40)...) }},
	}
}

// fiveShapes are the faults for five nodes.
func fiveShapes() []shape {
	return []shape{
		{"5 nodes: leader and one more in the minority", held, true, func(x *activeFault) {
			x.f.cuts(partition(append(x.a(), x.rest[0]), x.rest[1:])...)
		}},
		{"5 nodes: leader isolated", held, true, func(x *activeFault) { x.f.cuts(partition(x.a(), x.rest)...) }},
		{"5 nodes: two followers cut off", held, true, func(x *activeFault) {
			x.f.cuts(partition(x.rest[:2], append(x.a(), x.rest[2:]...))...)
		}},
		{"5 nodes: ring, each reaches its two neighbours only", 2 * held, true, func(x *activeFault) {
			ring := append(x.a(), x.rest...)
			var cs []cut
			for i := range ring {
				for j := i + 2; j < len(ring) && (i > 0 || j < len(ring)-1); j++ {
					cs = append(cs, both(ring[i].Name, ring[j].Name)...)
				}
			}
			x.f.cuts(cs...)
		}},
		{"5 nodes: bridge, two halves reach one follower only", 2 * held, true, func(x *activeFault) {
			x.f.cuts(partition(append(x.a(), x.rest[0]), x.rest[1:3])...)
		}},
		{"5 nodes: bridge, two halves reach the leader only", 2 * held, true, func(x *activeFault) { x.f.cuts(partition(x.rest[:2], x.rest[2:])...) }},
		{"5 nodes: one way, traffic from the leader to three is lost", held, true, func(x *activeFault) { x.f.cuts(oneWay(x.a(), x.rest[:3])...) }},
		{"5 nodes: one way, traffic from three to the leader is lost", held, true, func(x *activeFault) { x.f.cuts(oneWay(x.rest[:3], x.a())...) }},
		{"5 nodes: leader and one follower are black-holed", held, true, func(x *activeFault) {
			x.f.cuts(append(x.isolate(x.leader), x.isolate(x.rest[0])...)...)
		}},
		{"5 nodes: leader cut from NATS only", 2 * held, true, func(x *activeFault) { x.f.cuts(x.isolate(x.leader, portNATS, portRoutes)...) }},
		{"5 nodes: leader's and one follower's link down", held, true, func(x *activeFault) {
			x.f.unplug(x.leader.Name)
			x.f.unplug(x.rest[0].Name)
		}},
		{"5 nodes: leader killed while one follower is cut off", held, true, func(x *activeFault) {
			x.f.cuts(partition(x.rest[:1], append(x.a(), x.rest[1:]...))...)
			x.kill(x.leader)
		}},
	}
}

// lossy drops a percentage of the packets between all nodes.
func (x *activeFault) lossy(percent int) (cs []cut) {
	for i, a := range x.Members {
		for _, b := range x.Members[i+1:] {
			for _, c := range both(a.Name, b.Name) {
				c.odds = percent
				cs = append(cs, c)
			}
		}
	}
	return cs
}

func rejected(cs []cut) []cut {
	for i := range cs {
		cs[i].reject = true
	}
	return cs
}

// flap toggles a node's link until the fault ends.
func (x *activeFault) flap(nd *node) {
	x.f.unplug(nd.Name)
	x.during.Go(func() {
		for up := true; x.ctx.Err() == nil; up = !up {
			pause(x.ctx, 250*time.Millisecond)
			if err := system("ip", "link", "set", "v-"+nd.Name, map[bool]string{true: "up", false: "down"}[up]); err != nil {
				x.t.Error(err)
			}
		}
	})
}

// kill kills a node and restarts it when the fault ends.
func (x *activeFault) kill(nd *node) {
	nd.Kill()
	x.restartAfter(nd)
}

func (x *activeFault) restartAfter(nd *node) {
	x.undo = append(x.undo, func() {
		if err := nd.Launch(); err != nil {
			x.t.Error(err)
		}
	})
}

// freeze pauses a process and resumes it when the fault ends.
func (x *activeFault) freeze(p *testenv.Process) {
	signal := func(s syscall.Signal) {
		if err := p.Signal(s); err != nil {
			x.t.Errorf("signal %s to %d: %v", s, p.PID(), err)
		}
	}
	signal(syscall.SIGSTOP)
	x.undo = append(x.undo, func() { signal(syscall.SIGCONT) })
}
