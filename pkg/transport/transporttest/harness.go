package transporttest

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// Tested is the interface that a transport under test must implement.
type Tested interface {
	transport.Transport
	transport.Statistics
}

// Options configures a transport that the suite creates.
type Options struct {
	Member  raft.MemberID
	Address string // listen address; empty means any
	// Silence is how long a peer can stop sending or reading before the transport closes the
	// connection.
	Silence  time.Duration
	Observer transport.Observer
	Logger   hclog.Logger
}

// Harness creates mutually reachable transports of one kind and injects faults between them.
type Harness struct {
	// New returns a transport that has not been started. Its deduplication cache must keep a response
	// for longer than a test can run, such as an hour. The suite counts the handler's runs, and a
	// retry that a stall has delayed beyond the expiry runs the handler again.
	New func(t testing.TB, o Options) Tested
	// Holes returns black-hole addresses for member 3. Each address silently drops all traffic in a
	// different way.
	Holes func(t testing.TB) []string
	// Cut silently drops all traffic between two members, until Heal.
	Cut, Heal func(a, b raft.MemberID)
	// Raw opens a raw connection to a transport. Leave Raw nil if the transport does not use
	// streams of wire frames; the protocol violation tests are then skipped.
	Raw func(t testing.TB, address string) net.Conn
	// BindsEarly is true if New, rather than Start, binds the address. The test for an address in
	// use is then skipped.
	BindsEarly bool
	// Transport is the transport's name in handshakes. Empty means tcp, the implied transport of
	// protocol versions 2 and 3.
	Transport string

	silence time.Duration // Options.Silence for all transports in the test
}

// waitLimit is the timeout for every wait in the suite. The value is generous even for a loaded
// machine.
const waitLimit = 2 * time.Minute

// Values for Options.Silence. A transport closes an idle connection and loses the in-flight
// messages, and a loaded machine can stall for any length of time. Only the idle detection tests
// therefore use a short timeout (brief). All other tests must neither lose messages nor depend on a
// timeout, so they use a timeout longer than waitLimit (endless).
const (
	brief   = time.Second
	endless = 10 * waitLimit
)

// A timed test asserts on elapsed time (see promptly) or uses the short idle timeout (brief).
const timed, untimed = true, false

// Run runs the conformance suite. Run calls harness once per test, and the harness must clean up
// when that test ends.
func Run(t *testing.T, harness func(t testing.TB) Harness) {
	tests := []struct {
		name    string
		members int // number of members to connect before the test; 0 if the test starts its own
		run     func(t *testing.T, h Harness, nodes []*node)
		silence time.Duration // 0 means endless
		timed   bool
	}{
		{"every message both ways", 2, testEveryMessage, 0, untimed},
		{"entries by payload sizes, reader takes all, the first, none", 0, testBatches, 0, untimed},
		{"receiver owns the message", 3, testOwnership, 0, untimed},
		{"order within a class", 2, testOrder, 0, untimed},
		{"concurrent use", 3, testConcurrentUse, 0, untimed},
		{"concurrent votes", 5, testConcurrentVotes, 0, untimed},
		{"slow peer", 3, testSlowPeer, 0, untimed},
		{"control messages bypass stalled appends", 2, testControlPassesBulk, 0, timed},
		{"overflow is reported without blocking", 3, testOverflow, 0, timed},
		{"black hole with short timeouts", 0, testBlackHole, brief, timed},
		{"address that swallows everything", 0, testBlackHole, 0, timed},
		{"partition and heal", 3, testPartition, brief, timed},
		{"peer restarts at its address", 2, testRestart, 0, timed},
		{"peer moves to another address", 2, testMove, 0, untimed},
		{"peer at an observed address", 0, testObservedAddress, 0, untimed},
		{"peer is removed", 3, testRemoved, 0, untimed},
		{"both sides learn marks", 0, testMarks, 0, untimed},
		{"listener learns marks", 0, testMarksOfCaller, 0, untimed},
		{"marks of another incarnation are filtered", 0, testMarksOfAnotherIncarnation, 0, untimed},
		{"wrong cluster", 0, testWrongCluster, 0, untimed},
		{"wrong static members", 0, testWrongHash, 0, untimed},
		{"cluster known on one side", 0, testHalfKnownCluster, 0, untimed},
		{"uninitialized node accepts any caller", 0, testUninitializedNode, 0, untimed},
		{"wrong member at the address", 0, testWrongMember, 0, untimed},
		{"caller outside the configuration", 2, testUnknownPeer, 0, untimed},
		{"wrong incarnation", 0, testWrongIncarnation, 0, untimed},
		{"replaced incarnation", 2, testReplacedIncarnation, 0, untimed},
		{"duplicate member", 2, testDuplicateMember, 0, untimed},
		{"incarnation recorded later", 2, testLateIncarnation, 0, untimed},
		{"forged sender", 3, testForgedSender, 0, untimed},
		{"requests and responses", 2, testRequests, 0, untimed},
		{"requests that fail", 2, testRequestErrors, 0, untimed},
		{"request cancellation", 2, testRequestContext, 0, untimed},
		{"notifications arrive once", 2, testNotifications, 0, untimed},
		{"request repeated after a break runs once", 2, testRequestRunsOnce, brief, timed},
		{"request waits for its peer", 2, testRequestWaitsForPeer, 0, untimed},
		{"requests beyond the concurrency limit", 2, testManyRequests, 0, untimed},
		{"request follows its peer", 2, testRequestFollowsPeer, 0, untimed},
		{"requests do not block Raft messages", 2, testMessagesDoNotBlockRaft, 0, timed},
		{"snapshot then entries", 2, testSnapshotThenEntries, 0, untimed},
		{"concurrent snapshot and entries", 2, testChunksAndEntries, 0, untimed},
		{"snapshot message is not sent", 2, testSnapshotIsNotSent, 0, untimed},
		{"announcements", 0, testAnnounce, 0, untimed},
		{"announcement cancellation", 0, testAnnounceContext, 0, untimed},
		{"announcement flood", 2, testAnnounceFlood, 0, timed},
		{"rejection is reported", 3, testRejectionIsReported, 0, untimed},
		{"close during requests", 2, testCloseAmidRequests, 0, timed},
		{"close during traffic", 3, testCloseAmidTraffic, 0, untimed},
		{"life cycle", 0, testLifeCycle, 0, untimed},
		{"address in use", 0, testAddressInUse, 0, untimed},
	}
	traits := harness(t)
	s := &schedule{suite: t, harness: harness}
	for _, test := range tests {
		if traits.BindsEarly && test.name == "address in use" {
			continue
		}
		s.add(test.name, test.silence, test.timed, func(t *testing.T, h Harness) {
			test.run(t, h, cluster(t, h, test.members))
		})
	}
	if traits.Raw != nil {
		addProtocolViolations(s, traits)
	}
	s.runBrief()
}

// node is a transport together with its handler and observer.
type node struct {
	Tested
	*Recorder
	*Watch
	id raft.MemberID
}

// newNode returns a node that has not been started. edit, if not nil, modifies the node's identity.
func newNode(t testing.TB, h Harness, id raft.MemberID, address string, edit func(*transport.Identity)) *node {
	t.Helper()
	n := &node{id: id, Watch: NewWatch()}
	identity := transport.Identity{
		Cluster:     raft.ClusterID{1},
		Member:      id,
		Name:        fmt.Sprintf("n%d", id),
		Incarnation: raft.Incarnation{byte(id)},
	}
	if edit != nil {
		edit(&identity)
	}
	n.Recorder = NewRecorder(identity)
	n.Tested = h.New(t, Options{Member: id, Address: address, Silence: h.silence, Observer: n, Logger: n.Logger()})
	t.Cleanup(func() { n.stop(t) })
	return n
}

// start starts the node and fails the test on error.
func (n *node) start(t testing.TB) *node {
	t.Helper()
	if err := n.Start(n.Recorder); err != nil {
		t.Fatalf("failed to start member %s: %v", n.id, err)
	}
	return n
}

// stop closes the node. stop is idempotent.
func (n *node) stop(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	if err := n.Close(ctx); err != nil {
		t.Errorf("failed to close member %s: %v", n.id, err)
	}
}

// peer returns the node's peer list entry.
func (n *node) peer() transport.Peer {
	return transport.Peer{ID: n.id, Name: fmt.Sprintf("n%d", n.id), Address: n.Addr()}
}

// join makes all nodes peers of each other.
func join(nodes ...*node) []transport.Peer {
	var peers []transport.Peer
	for _, n := range nodes {
		peers = append(peers, n.peer())
	}
	for _, n := range nodes {
		n.SetPeers(peers)
	}
	return peers
}

// cluster starts members 1 to size and waits until they are fully connected.
func cluster(t testing.TB, h Harness, size int) []*node {
	t.Helper()
	var nodes []*node
	for id := 1; id <= size; id++ {
		nodes = append(nodes, newNode(t, h, raft.MemberID(id), "", nil).start(t))
	}
	join(nodes...)
	for _, n := range nodes {
		for _, p := range nodes {
			if n != p {
				n.connected(t, p.id)
			}
		}
	}
	return nodes
}

// connected waits until the control and bulk connections to a peer are established.
func (n *node) connected(t testing.TB, id raft.MemberID) {
	t.Helper()
	Await(t, fmt.Sprintf("member %s is connected to %s", n.id, id), func() bool {
		s := n.Stats()[id]
		return s.Connected && s.BulkConnected
	})
}

// send sends one message of the given type, with Round set to number.
func (n *node) send(to raft.MemberID, kind raft.MessageType, number uint64) {
	n.Send([]raft.Message{{Type: kind, From: n.id, To: to, Term: 1, Round: number}})
}

// reaches sends heartbeats until one arrives.
func (n *node) reaches(t testing.TB, to *node) {
	t.Helper()
	before := to.count(n.id)
	Await(t, fmt.Sprintf("member %s reaches %s", n.id, to.id), func() bool {
		n.send(to.id, raft.MsgHeartbeat, 0)
		return to.count(n.id) > before
	})
}

// Must fails the test immediately if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Await polls until condition is true, and fails the test after a timeout that is generous even for
// a loaded machine.
func Await(t testing.TB, what string, condition func() bool) {
	t.Helper()
	testenv.Eventually(t, what, condition)
}
