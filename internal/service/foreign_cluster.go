package service

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/policy"
)

const (
	// captureProbeSubject is an event subject that no client subscribes to.
	captureProbeSubject = subjects.ClientPrefix + "-.evt.0"

	beaconInterval = time.Second
	// How long a foreign leader is remembered after its last beacon: foreignLeaderTTL while this
	// cluster is serving, and yieldTTL after it has yielded to the other cluster, whose leader may
	// be down temporarily.
	foreignLeaderTTL, yieldTTL = 5 * beaconInterval, 10 * time.Minute
	// ageTolerance is the minimum age difference at which one cluster is considered older than another.
	// It allows for message latency.
	ageTolerance = 250 * time.Millisecond
	// captureCheckInterval is the interval between probes for a stream that captures the subjects.
	// Probes are rare because such a stream stores them.
	captureCheckInterval = time.Minute
)

// foreignDetector detects other responders to this cluster's subjects on an external NATS server:
// the leader of another cluster, or a JetStream stream that captures the subjects. Undetected, two
// clusters would grant the same lock to two clients.
//
// The cluster that has run longer keeps serving: a cluster started by mistake must not stop the
// older one or take over during its outage. Every node of the other cluster yields: it sends and
// receives only beacons. So does a starting node, until it has had the chance to hear one.
type foreignDetector struct {
	s        *Service
	inbox    string
	listened atomic.Bool // the other leaders have had time to respond to a request for beacons
	muting   sync.Mutex  // serializes update

	mu               sync.Mutex
	other            *coorddv1.NodeStatus // the serving leader of another cluster; Uptime holds its cluster time
	lastSeen         time.Time            // time of other's last beacon
	yieldedTo        string               // ID of the last cluster to which this one has yielded
	yielder          *coorddv1.NodeStatus // the leader of a cluster that has yielded
	yielderSeen      time.Time
	ownSeen          time.Time // last beacon of this cluster's leader
	ownYielded       bool      // according to that beacon
	stream           string    // JetStream stream that captures requests
	lastCaptureCheck time.Time // time of the last probe for such a stream
	lastLogged       string    // last conflict logged
}

// subscriptions returns those for beacons and for capture probe responses.
func (n *foreignDetector) subscriptions() []*subscription {
	if !n.s.cfg.ExternalNATS {
		return nil
	}
	beacons := n.s.on(n.s.addPrefix(verb.BeaconSubject), n.handleBeacon)
	beacons.whileMuted = true
	return []*subscription{beacons, n.s.on(n.inbox, n.handleCaptureReply)}
}

// run requests the beacons of other leaders once NATS is reachable, and then sends this node's.
func (n *foreignDetector) run() {
	s := n.s
	for s.ctx.Err() == nil && (n.publish(nil) != nil || !s.conns.flush(s.cfg.Timing.NATSLost)) {
		s.sleep(policy.RetryBackoff)
	}
	n.mu.Lock()
	wait := ageTolerance
	if n.yieldedTo != "" { // the other cluster may be slow, or in an election
		wait += beaconInterval
	}
	n.mu.Unlock()
	s.sleep(wait)
	n.listened.Store(true)
	for ; s.ctx.Err() == nil; s.sleep(beaconInterval) {
		n.update()
		n.sendBeacon()
	}
}

func (n *foreignDetector) publish(beacon []byte) error {
	return n.s.internalConn.Load().Publish(n.s.addPrefix(verb.BeaconSubject), beacon)
}

// update mutes or unmutes the node, and announces a change.
func (n *foreignDetector) update() {
	n.muting.Lock()
	defer n.muting.Unlock()
	s := n.s
	mute := !n.listened.Load() || s.NATSYielded() != nil
	if s.link.muted.Swap(mute) == mute {
		return
	}
	if r := s.leadership.Load(); r != nil && mute {
		r.cancel()
	}
	n.sendBeacon()
	if err := s.link.renew(func(sub *subscription) bool { return mute && !sub.whileMuted }); err != nil {
		s.cfg.Logger.Error("failed to resume serving", "error", err)
	}
}

// blocksLeader reports whether a new leader must wait. A leader that cannot reach NATS proceeds
// muted, so that it can hand over.
func (n *foreignDetector) blocksLeader() bool {
	if !n.s.cfg.ExternalNATS {
		return false
	}
	n.update()
	return n.s.link.muted.Load() && (n.listened.Load() || !n.s.prober.lost())
}

// sendBeacon announces a leader. One that has yielded omits its cluster time, so that no cluster of
// any release yields to it.
func (n *foreignDetector) sendBeacon() {
	s := n.s
	age, leads := s.node.ClusterTime()
	if !leads || !n.listened.Load() {
		return
	}
	beacon := &coorddv1.NodeStatus{Name: s.cfg.Name,
		Cluster: &coorddv1.ClusterInfo{Id: s.clusterID(), Name: s.cfg.ClusterName}}
	if s.NATSYielded() == nil {
		beacon.Uptime = durationpb.New(time.Duration(age))
	}
	body, err := document.Encode(beacon, false)
	if err != nil || n.publish(body) != nil {
		return // the next beacon follows the reconnect
	}
	n.mu.Lock()
	due := time.Since(n.lastCaptureCheck) >= captureCheckInterval && s.Serving()
	if due {
		n.lastCaptureCheck = time.Now()
		n.stream = ""
	}
	n.mu.Unlock()
	if due {
		_ = s.publish(s.internalConn, &nats.Msg{Subject: s.addPrefix(captureProbeSubject), Reply: n.inbox})
	}
}

// handleBeacon processes a leader's beacon. An empty message is a request for a beacon.
func (n *foreignDetector) handleBeacon(msg *nats.Msg) {
	if len(msg.Data) == 0 {
		n.sendBeacon()
		return
	}
	from := new(coorddv1.NodeStatus)
	if document.Decode(msg.Data, from) != nil || from.GetCluster().GetId() == "" {
		return
	}
	id := n.s.clusterID()
	own := from.Cluster.Id == id || id == "" && from.Cluster.Name == n.s.cfg.ClusterName
	n.mu.Lock()
	switch {
	case own:
		n.ownYielded = from.Uptime == nil
		n.ownSeen = time.Now()
	case from.Uptime == nil:
		n.yielder = from
		n.yielderSeen = time.Now()
		if n.other.GetCluster().GetId() == from.Cluster.Id && !n.mustYieldLocked() {
			n.other = nil
		}
	default:
		n.trackLocked(from)
	}
	n.logOnceLocked(n.conflictLocked())
	n.mu.Unlock()
	n.update()
	n.recordYield()
}

// recordYield makes the decision to yield outlast a restart. The other cluster's time pauses during
// an outage, so a later comparison could favor this one.
func (n *foreignDetector) recordYield() {
	_, leads := n.s.node.ClusterTime()
	n.mu.Lock()
	id := n.other.GetCluster().GetId()
	changed := id != "" && id != n.yieldedTo && (leads || n.ownYielded) && n.mustYieldLocked()
	if changed {
		n.yieldedTo = id
	}
	n.mu.Unlock()
	if path := n.s.cfg.YieldFile; changed && path != "" {
		if err := os.WriteFile(path, []byte(id), 0o600); err != nil {
			n.s.cfg.Logger.Error("failed to record that this cluster has yielded", "error", err)
		}
	}
}

// trackLocked records the beacon of another cluster that is serving.
func (n *foreignDetector) trackLocked(other *coorddv1.NodeStatus) {
	// If there are several foreign clusters, track the oldest.
	if n.other == nil || time.Since(n.lastSeen) > foreignLeaderTTL ||
		n.other.GetCluster().GetId() == other.GetCluster().GetId() ||
		n.other.GetUptime().AsDuration() < other.GetUptime().AsDuration() {
		n.other = other
		n.lastSeen = time.Now()
	}
}

// mustYieldLocked reports whether this node belongs to the younger of two clusters. Only a leader
// knows its cluster's age. Other nodes follow its beacons, or yield if they hear only another leader.
func (n *foreignDetector) mustYieldLocked() bool {
	age, leads := n.s.node.ClusterTime()
	switch {
	case !leads && n.ownYielded && time.Since(n.ownSeen) < yieldTTL:
		return true
	case n.other == nil || time.Since(n.lastSeen) >= yieldTTL:
		return false
	case !leads:
		return n.lastSeen.Sub(n.ownSeen) > 3*beaconInterval
	case n.other.Cluster.Id == n.yieldedTo:
		return true
	}
	older := n.other.GetUptime().AsDuration() + time.Since(n.lastSeen) - time.Duration(age)
	if older.Abs() < ageTolerance {
		return n.s.clusterID() > n.other.GetCluster().GetId()
	}
	return older > 0
}

// handleCaptureReply processes the response to a capture probe: a JetStream acknowledgment or "no
// responders".
func (n *foreignDetector) handleCaptureReply(msg *nats.Msg) {
	stream := coorddv1.CapturedBy(msg.Data)
	if stream == "" {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stream = stream
	n.logOnceLocked(n.conflictLocked())
}

// logOnceLocked logs err unless it is the same as the last error logged.
func (n *foreignDetector) logOnceLocked(err error) {
	if err != nil && err.Error() != n.lastLogged {
		n.lastLogged = err.Error()
		n.s.cfg.Logger.Error("detected another responder on this cluster's subjects", "error", err)
	}
}

func (n *foreignDetector) conflictLocked() error {
	describe := func(o *coorddv1.NodeStatus, state string) error {
		return fmt.Errorf("leader %s of another cluster, %s (%s), %s the same NATS subjects; "+
			"set --subject-prefix for one cluster and its clients, or move it to a separate NATS account",
			document.Quote(o.GetName()), document.Quote(o.GetCluster().GetName()), ascii(o.GetCluster().GetId()), state)
	}
	if n.other != nil && (time.Since(n.lastSeen) < foreignLeaderTTL || n.mustYieldLocked()) {
		return describe(n.other, "is responding on")
	}
	if n.mustYieldLocked() {
		return errors.New("this node's leader has yielded to another cluster on the same NATS subjects")
	}
	if time.Since(n.yielderSeen) < foreignLeaderTTL {
		return describe(n.yielder, "has yielded, but is configured for")
	}
	if n.stream != "" {
		return fmt.Errorf("JetStream stream %s captures coordd's subjects, so JetStream responds to "+
			"clients before coordd does; remove those subjects from the stream", document.Quote(n.stream))
	}
	return nil
}

// NATSShared returns an error that identifies another responder to this cluster's subjects on an
// external NATS, or nil if none was detected.
func (s *Service) NATSShared() error {
	s.foreign.mu.Lock()
	defer s.foreign.mu.Unlock()
	return s.foreign.conflictLocked()
}

// NATSYielded is like NATSShared, but returns an error only if this node has yielded to the other
// cluster.
func (s *Service) NATSYielded() error {
	s.foreign.mu.Lock()
	defer s.foreign.mu.Unlock()
	if !s.foreign.mustYieldLocked() {
		return nil
	}
	return s.foreign.conflictLocked()
}
