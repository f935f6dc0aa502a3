package peers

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
	m        *Monitor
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
func (d *foreignDetector) subscriptions() []*Subscription {
	if !d.m.cfg.ExternalNATS {
		return nil
	}
	beacons := d.m.On(d.m.addPrefix(verb.BeaconSubject), d.handleBeacon)
	beacons.whileMuted = true
	return []*Subscription{beacons, d.m.On(d.inbox, d.handleCaptureReply)}
}

// run requests the beacons of other leaders once NATS is reachable, and then sends this node's.
func (d *foreignDetector) run() {
	m := d.m
	for m.ctx.Err() == nil && (d.publish(nil) != nil || !m.Link.Flush(m.cfg.NATSLost)) {
		Sleep(m.ctx, policy.RetryBackoff)
	}
	d.mu.Lock()
	wait := ageTolerance
	if d.yieldedTo != "" { // the other cluster may be slow, or in an election
		wait += beaconInterval
	}
	d.mu.Unlock()
	Sleep(m.ctx, wait)
	d.listened.Store(true)
	for ; m.ctx.Err() == nil; Sleep(m.ctx, beaconInterval) {
		d.update()
		d.sendBeacon()
	}
}

func (d *foreignDetector) publish(beacon []byte) error {
	return d.m.cfg.InternalConn.Load().Publish(d.m.addPrefix(verb.BeaconSubject), beacon)
}

// update mutes or unmutes the node, and announces a change.
func (d *foreignDetector) update() {
	d.muting.Lock()
	defer d.muting.Unlock()
	m := d.m
	mute := !d.listened.Load() || m.NATSYielded() != nil
	if m.Link.muted.Swap(mute) == mute {
		return
	}
	if mute {
		m.cfg.OnMute()
	}
	d.sendBeacon()
	if err := m.Link.renew(func(sub *Subscription) bool { return mute && !sub.whileMuted }); err != nil {
		m.cfg.Logger.Error("failed to resume serving", "error", err)
	}
}

// BlocksLeader reports whether a new leader must wait, because the subjects may belong to another
// cluster. A leader that cannot reach NATS proceeds muted, so that it can hand over.
func (m *Monitor) BlocksLeader() bool {
	if !m.cfg.ExternalNATS {
		return false
	}
	m.foreign.update()
	return m.Link.muted.Load() && (m.foreign.listened.Load() || !m.CutOff())
}

// sendBeacon announces a leader. One that has yielded omits its cluster time, so that no cluster of
// any release yields to it.
func (d *foreignDetector) sendBeacon() {
	m := d.m
	age, leads := m.cfg.Node.ClusterTime()
	if !leads || !d.listened.Load() {
		return
	}
	beacon := &coorddv1.NodeStatus{Name: m.cfg.Name,
		Cluster: &coorddv1.ClusterInfo{Id: m.Cluster(), Name: m.cfg.ClusterName}}
	if m.NATSYielded() == nil {
		beacon.Uptime = durationpb.New(time.Duration(age))
	}
	body, err := document.Encode(beacon, false)
	if err != nil || d.publish(body) != nil {
		return // the next beacon follows the reconnect
	}
	d.mu.Lock()
	due := time.Since(d.lastCaptureCheck) >= captureCheckInterval && m.cfg.Serving()
	if due {
		d.lastCaptureCheck = time.Now()
		d.stream = ""
	}
	d.mu.Unlock()
	if due {
		_ = m.Link.Publish(m.cfg.InternalConn, &nats.Msg{Subject: m.addPrefix(captureProbeSubject), Reply: d.inbox})
	}
}

// handleBeacon processes a leader's beacon. An empty message is a request for a beacon.
func (d *foreignDetector) handleBeacon(msg *nats.Msg) {
	if len(msg.Data) == 0 {
		d.sendBeacon()
		return
	}
	from := new(coorddv1.NodeStatus)
	if document.Decode(msg.Data, from) != nil || from.GetCluster().GetId() == "" {
		return
	}
	id := d.m.Cluster()
	own := from.Cluster.Id == id || id == "" && from.Cluster.Name == d.m.cfg.ClusterName
	d.mu.Lock()
	switch {
	case own:
		d.ownYielded = from.Uptime == nil
		d.ownSeen = time.Now()
	case from.Uptime == nil:
		d.yielder = from
		d.yielderSeen = time.Now()
		if d.other.GetCluster().GetId() == from.Cluster.Id && !d.mustYieldLocked() {
			d.other = nil
		}
	default:
		d.trackLocked(from)
	}
	d.logOnceLocked(d.conflictLocked())
	d.mu.Unlock()
	d.update()
	d.recordYield()
}

// recordYield makes the decision to yield outlast a restart. The other cluster's time pauses during
// an outage, so a later comparison could favor this one.
func (d *foreignDetector) recordYield() {
	_, leads := d.m.cfg.Node.ClusterTime()
	d.mu.Lock()
	id := d.other.GetCluster().GetId()
	changed := id != "" && id != d.yieldedTo && (leads || d.ownYielded) && d.mustYieldLocked()
	if changed {
		d.yieldedTo = id
	}
	d.mu.Unlock()
	if path := d.m.cfg.YieldFile; changed && path != "" {
		if err := os.WriteFile(path, []byte(id), 0o600); err != nil {
			d.m.cfg.Logger.Error("failed to record that this cluster has yielded", "error", err)
		}
	}
}

// trackLocked records the beacon of another cluster that is serving.
func (d *foreignDetector) trackLocked(other *coorddv1.NodeStatus) {
	// If there are several foreign clusters, track the oldest.
	if d.other == nil || time.Since(d.lastSeen) > foreignLeaderTTL ||
		d.other.GetCluster().GetId() == other.GetCluster().GetId() ||
		d.other.GetUptime().AsDuration() < other.GetUptime().AsDuration() {
		d.other = other
		d.lastSeen = time.Now()
	}
}

// mustYieldLocked reports whether this node belongs to the younger of two clusters. Only a leader
// knows its cluster's age. Other nodes follow its beacons, or yield if they hear only another
// leader.
func (d *foreignDetector) mustYieldLocked() bool {
	age, leads := d.m.cfg.Node.ClusterTime()
	switch {
	case !leads && d.ownYielded && time.Since(d.ownSeen) < yieldTTL:
		return true
	case d.other == nil || time.Since(d.lastSeen) >= yieldTTL:
		return false
	case !leads:
		return d.lastSeen.Sub(d.ownSeen) > 3*beaconInterval
	case d.other.Cluster.Id == d.yieldedTo:
		return true
	}
	older := d.other.GetUptime().AsDuration() + time.Since(d.lastSeen) - time.Duration(age)
	if older.Abs() < ageTolerance {
		return d.m.Cluster() > d.other.GetCluster().GetId()
	}
	return older > 0
}

// handleCaptureReply processes the response to a capture probe: a JetStream acknowledgment or "no
// responders".
func (d *foreignDetector) handleCaptureReply(msg *nats.Msg) {
	stream := coorddv1.CapturedBy(msg.Data)
	if stream == "" {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stream = stream
	d.logOnceLocked(d.conflictLocked())
}

// logOnceLocked logs err unless it is the same as the last error logged.
func (d *foreignDetector) logOnceLocked(err error) {
	if err != nil && err.Error() != d.lastLogged {
		d.lastLogged = err.Error()
		d.m.cfg.Logger.Error("detected another responder on this cluster's subjects", "error", err)
	}
}

func (d *foreignDetector) conflictLocked() error {
	describe := func(o *coorddv1.NodeStatus, state string) error {
		return fmt.Errorf("leader %s of another cluster, %s (%s), %s the same NATS subjects; "+
			"set --subject-prefix for one cluster and its clients, or move it to a separate NATS account",
			document.Quote(o.GetName()), document.Quote(o.GetCluster().GetName()), document.ASCII(o.GetCluster().GetId()), state)
	}
	if d.other != nil && (time.Since(d.lastSeen) < foreignLeaderTTL || d.mustYieldLocked()) {
		return describe(d.other, "is responding on")
	}
	if d.mustYieldLocked() {
		return errors.New("this node's leader has yielded to another cluster on the same NATS subjects")
	}
	if time.Since(d.yielderSeen) < foreignLeaderTTL {
		return describe(d.yielder, "has yielded, but is configured for")
	}
	if d.stream != "" {
		return fmt.Errorf("JetStream stream %s captures coordd's subjects, so JetStream responds to "+
			"clients before coordd does; remove those subjects from the stream", document.Quote(d.stream))
	}
	return nil
}

// NATSShared returns an error that identifies another responder to this cluster's subjects on an
// external NATS, or nil if none was detected.
func (m *Monitor) NATSShared() error {
	m.foreign.mu.Lock()
	defer m.foreign.mu.Unlock()
	return m.foreign.conflictLocked()
}

// NATSYielded is like NATSShared, but returns an error only if this node has yielded to the other
// cluster.
func (m *Monitor) NATSYielded() error {
	m.foreign.mu.Lock()
	defer m.foreign.mu.Unlock()
	if !m.foreign.mustYieldLocked() {
		return nil
	}
	return m.foreign.conflictLocked()
}
