package service

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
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
// older one or take over during its outage.
type foreignDetector struct {
	s *Service

	mu               sync.Mutex
	other            *coorddv1.NodeStatus // the leader of another cluster; Uptime holds its cluster time
	lastSeen         time.Time            // time of other's last beacon
	listeningSince   time.Time            // when this node subscribed
	stream           string               // JetStream stream that captures requests
	lastCaptureCheck time.Time            // time of the last probe for such a stream
	inbox            string
	lastLogged       string // last conflict logged
}

// listen subscribes to beacons and to capture probe responses.
func (n *foreignDetector) listen(add func(*nats.Subscription, error) error) error {
	n.inbox = n.s.internalConn.NewInbox()
	n.listeningSince = time.Now()
	if err := add(n.s.internalConn.Subscribe(n.s.addPrefix(verb.BeaconSubject), n.handleBeacon)); err != nil {
		return err
	}
	return add(n.s.internalConn.Subscribe(n.inbox, n.handleCaptureReply))
}

// run publishes beacons while this node is serving.
func (n *foreignDetector) run() {
	tick := time.NewTicker(beaconInterval)
	defer tick.Stop()
	for {
		n.sendBeacon()
		select {
		case <-n.s.ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (n *foreignDetector) sendBeacon() {
	age, leads := n.s.node.ClusterTime()
	if !leads || !n.s.Serving() {
		return
	}
	body, err := document.Encode(&coorddv1.NodeStatus{Name: n.s.cfg.Name, Uptime: durationpb.New(time.Duration(age)),
		Cluster: &coorddv1.ClusterInfo{Id: n.s.clusterID(), Name: n.s.cfg.ClusterName}}, false)
	if err != nil {
		return
	}
	// The next beacon is sent after a reconnect.
	_ = n.s.internalConn.Publish(n.s.addPrefix(verb.BeaconSubject), body)
	n.mu.Lock()
	defer n.mu.Unlock()
	if now := time.Now(); now.Sub(n.lastCaptureCheck) >= captureCheckInterval {
		n.lastCaptureCheck = now
		n.stream = ""
		_ = n.s.internalConn.PublishRequest(n.s.addPrefix(captureProbeSubject), n.inbox, nil)
	}
}

// requestBeacons asks other leaders to send a beacon, unless this node has been subscribed long
// enough to have received one.
func (n *foreignDetector) requestBeacons() {
	if !n.s.cfg.ExternalNATS || time.Since(n.listeningSince) > 2*beaconInterval {
		return
	}
	// If the connection is down, no client requests arrive either.
	_ = n.s.internalConn.Publish(n.s.addPrefix(verb.BeaconSubject), nil)
	n.s.sleep(ageTolerance)
}

// handleBeacon processes another leader's beacon. An empty message is a request for a beacon.
func (n *foreignDetector) handleBeacon(msg *nats.Msg) {
	if len(msg.Data) == 0 {
		n.sendBeacon()
		return
	}
	other, own := new(coorddv1.NodeStatus), n.s.clusterID()
	if document.Decode(msg.Data, other) != nil || other.GetCluster().GetId() == "" || own == "" ||
		other.GetCluster().GetId() == own {
		return
	}
	n.mu.Lock()
	// After yielding to a cluster, keep treating it as older, even if its clock paused during an
	// outage.
	if n.other != nil && n.other.GetCluster().GetId() == other.GetCluster().GetId() && n.mustYieldLocked() {
		other.Uptime = durationpb.New(max(other.GetUptime().AsDuration(),
			n.other.GetUptime().AsDuration()+time.Since(n.lastSeen)))
	}
	// If there are several foreign clusters, track the oldest.
	if n.other == nil || time.Since(n.lastSeen) > foreignLeaderTTL ||
		n.other.GetCluster().GetId() == other.GetCluster().GetId() ||
		n.other.GetUptime().AsDuration() < other.GetUptime().AsDuration() {
		n.other = other
		n.lastSeen = time.Now()
	}
	n.logOnceLocked(n.conflictLocked())
	yields := n.mustYieldLocked()
	n.mu.Unlock()
	if r := n.s.leadership.Load(); r != nil && yields {
		r.cancel()
	}
}

// mustYieldLocked reports whether this node leads the younger of two clusters.
func (n *foreignDetector) mustYieldLocked() bool {
	age, leads := n.s.node.ClusterTime()
	if n.other == nil || !leads || time.Since(n.lastSeen) >= yieldTTL {
		return false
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
	if o := n.other; o != nil && (time.Since(n.lastSeen) < foreignLeaderTTL || n.mustYieldLocked()) {
		return fmt.Errorf("leader %s of another cluster, %s (%s), is responding on the same NATS subjects; "+
			"set --subject-prefix for one cluster and its clients, or move it to a separate NATS account",
			document.Quote(o.GetName()), document.Quote(o.GetCluster().GetName()),
			strings.ToValidUTF8(o.GetCluster().GetId(), ""))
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

// NATSYielded is like NATSShared, but returns an error only if this leader has yielded to the other
// cluster.
func (s *Service) NATSYielded() error {
	s.foreign.mu.Lock()
	defer s.foreign.mu.Unlock()
	if !s.foreign.mustYieldLocked() {
		return nil
	}
	return s.foreign.conflictLocked()
}
