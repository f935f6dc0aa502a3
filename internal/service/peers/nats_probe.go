package peers

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// reachTimeout is how long AwaitReachable waits for responses.
const reachTimeout = 250 * time.Millisecond

// surveyRounds is the number of probe intervals between surveys.
const surveyRounds = 2

// probeState holds the results of the probes that check NATS connectivity between this node and the
// others. A probe makes a round trip through another member's server, because the in-process
// connection stays up even when the routes are down. A single-node cluster probes itself, and so
// does every node on an external server.
type probeState struct {
	inbox string

	sightings      *sightings
	probed         chan struct{}             // signaled after each periodic round
	heard          atomic.Bool               // another member has responded since the start
	revoked        atomic.Bool               // a reload has ended a required subscription
	responseDenied atomic.Pointer[time.Time] // when NATS last denied a message to a client
	deniedUntil    atomic.Int64              // uptime until which probes of other members count as denied

	mu               sync.Mutex
	round            uint64
	surveyed         time.Time
	roundAtSubscribe uint64                   // the last round sent before the leader subscribed
	sent             map[uint64]time.Time     // send times of probe rounds that are still awaiting responses
	responses        map[string]probeResponse // by node name
	probedSince      map[string]time.Time     // time of the first probe for each current target
	lastResponseAt   map[string]time.Time     // arrival of each member's last response, however late
	lastReplyAt      map[string]time.Time     // like lastResponseAt, but includes "no responders"
	changed          chan struct{}            // closed and replaced on each response

	leaderSeen time.Time // last contact with a leader, or zero
	handovers  policy.Attempts
}

// probeResponse is a member's latest response.
type probeResponse struct {
	round   uint64
	at      time.Time // when the probe was sent; the member was reachable then
	healthy bool      // the member's self-reported health
}

func newProbeState(inbox string) probeState {
	return probeState{
		inbox:          inbox,
		probed:         make(chan struct{}, 1),
		sightings:      newSightings(),
		sent:           make(map[uint64]time.Time),
		responses:      make(map[string]probeResponse),
		probedSince:    make(map[string]time.Time),
		lastResponseAt: make(map[string]time.Time),
		lastReplyAt:    make(map[string]time.Time),
		changed:        make(chan struct{}),
	}
}

// probeTargets returns the nodes to probe and how many of them must respond.
func (m *Monitor) probeTargets() (names []string, need int) {
	others, need := m.otherVoters()
	if len(others) == 0 || m.peersDenied() {
		return []string{m.cfg.Name}, 1
	}
	for i := range others {
		names = append(names, others[i].Name)
	}
	return names, need
}

// runProbes sends periodic probes. It runs on every node, because followers also need to know
// whether they could serve clients. It probes more often while unhealthy, so that startup and
// recovery are detected quickly.
func (m *Monitor) runProbes() {
	for m.ctx.Err() == nil {
		m.sendProbes()
		select {
		case m.probed <- struct{}{}:
		default:
		}
		m.LeaderContact() // records the contact
		m.cfg.AfterProbes()
		wait := m.cfg.ProbeInterval
		switch {
		case m.NATSHealthy():
		case m.cfg.ExternalNATS: // the server logs each probe that it denies
			wait /= 5
		default:
			wait /= 20
		}
		Sleep(m.ctx, wait)
	}
}

// sendProbes sends one round of probes and returns its number. Some rounds survey all members,
// including the learners, for the sightings and the activity.
func (m *Monitor) sendProbes() uint64 {
	names, _ := m.probeTargets()
	self := m.cfg.Name
	if m.cfg.ExternalNATS {
		names = append(names, self)
	}
	st := m.cfg.Node.Status()
	m.mu.Lock()
	m.round++
	round := m.round
	now := time.Now()
	m.sent[round] = now
	maps.DeleteFunc(m.probedSince, func(name string, _ time.Time) bool { return !slices.Contains(names, name) })
	for _, name := range names {
		if _, ok := m.probedSince[name]; !ok {
			m.probedSince[name] = now
		}
	}
	maps.DeleteFunc(m.sent, func(_ uint64, at time.Time) bool { return now.Sub(at) > m.cfg.NATSLost })
	if now.Sub(m.surveyed) >= surveyRounds*m.cfg.ProbeInterval {
		m.surveyed = now
		others := slices.DeleteFunc(MemberNames(EffectiveConfig(&st)), func(name string) bool { return name == self })
		m.sightings.track(others, now)
		names = append(names, others...)
	}
	m.mu.Unlock()
	reply := m.inbox + "." + strconv.FormatUint(round, 10) + "_"
	if !m.Conn().IsConnected() {
		return round // a leader that cannot receive client requests must not appear healthy
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		_ = m.sendProbe(name, reply+name) // a probe that cannot be sent counts as unanswered
	}
	return round
}

func (m *Monitor) probeSubject(name string) string { return m.addPrefix(subjects.Node(name, "probe")) }

// probePadding fills an Ethernet packet, so that a probe also detects a route that drops only large
// packets. nats-server may write the first 512 bytes separately. Every release ignores the body.
var probePadding = make([]byte, 512+1500)

func (m *Monitor) sendProbe(name, reply string) error {
	msg := &nats.Msg{Subject: m.probeSubject(name), Reply: reply}
	if !m.cfg.ExternalNATS { // an external server may have a lower max_payload
		msg.Data = probePadding
	}
	return m.Link.Publish(m.cfg.InternalConn, msg)
}

// decodeProbe returns nil unless msg is a response from this cluster. Releases before 0.6.0 do not
// name their cluster, and the routes of embedded servers admit no other.
func (m *Monitor) decodeProbe(msg *nats.Msg) *coorddv1.ProbeReply {
	id, reply := msg.Header.Get(verb.ClusterHeader), new(coorddv1.ProbeReply)
	own := !m.cfg.ExternalNATS || id == m.Cluster() ||
		id == "" && (m.cfg.Node.ClusterVersion() < version.V060 || !m.Conn().HeadersSupported())
	if !own || len(msg.Data) == 0 || document.Decode(msg.Data, reply) != nil {
		return nil
	}
	return reply
}

// isSilent reports whether the probes of a member have vanished for NATSLost. The server
// needs several times as long to close a route that drops packets.
func (m *Monitor) isSilent(name string) bool {
	since := time.Now().Add(-m.cfg.NATSLost)
	m.mu.Lock()
	defer m.mu.Unlock()
	first, probed := m.probedSince[name]
	return probed && first.Before(since) && m.lastReplyAt[name].Before(since)
}

// receiveProbeResponse processes a probe response. "No responders" shows only that the probe has
// not vanished.
func (m *Monitor) receiveProbeResponse(msg *nats.Msg) {
	number, target, _ := strings.Cut(msg.Subject[strings.LastIndexByte(msg.Subject, '.')+1:], "_")
	m.mu.Lock()
	if _, probed := m.probedSince[target]; probed {
		m.lastReplyAt[target] = time.Now()
	}
	m.mu.Unlock()
	round, err := strconv.ParseUint(number, 10, 64)
	reply := m.decodeProbe(msg)
	if err != nil || reply == nil {
		return
	}
	if reply.Name != m.cfg.Name {
		m.heard.Store(true)
	}
	m.sightings.recordResponse(reply.Name, msg.Header.Values(downHeader), time.Now())
	m.cfg.RecordCommits(time.Now(), msg.Header.Values(commitHeader))
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, probed := m.probedSince[reply.Name]; probed {
		m.lastResponseAt[reply.Name] = time.Now()
	}
	at, ok := m.sent[round]
	if old := m.responses[reply.Name]; !ok || round < old.round {
		return
	}
	m.responses[reply.Name] = probeResponse{round: round, at: at, healthy: reply.Healthy}
	close(m.changed)
	m.changed = make(chan struct{})
}

// notServingHeader marks the probe response of a node that does not accept commands. It is not a
// field of ProbeReply, because releases 0.1.0 and 0.2.0 reject a response with an unknown field.
const notServingHeader = "Coordd-Not-Serving"

// respondToProbe replies to another member's probe, reporting whether this node can reach a quorum.
func (m *Monitor) respondToProbe(msg *nats.Msg) {
	if !m.cfg.ValidReplySubject(msg.Reply) {
		return
	}
	reply := &coorddv1.ProbeReply{Name: m.cfg.Name, Healthy: m.NATSHealthy()}
	body, err := document.Encode(reply, document.IsJSON(msg.Data))
	if err != nil {
		return
	}
	response := &nats.Msg{Data: body}
	if m.cfg.InternalConn.Load().HeadersSupported() {
		response.Header = m.probeResponseHeader(time.Now())
	}
	_ = msg.RespondMsg(response)
}

func (m *Monitor) probeResponseHeader(now time.Time) nats.Header {
	h := nats.Header{verb.ClusterHeader: {m.Cluster()}}
	if !m.cfg.Serving() {
		h.Set(notServingHeader, "true")
	}
	if down := m.sightings.report(now, m.cfg.NATSLost); len(down) > 0 {
		h[downHeader] = down
	}
	if commits := m.cfg.ReportCommits(now); len(commits) > 0 {
		h[commitHeader] = commits
	}
	return h
}

// ProbeNode sends one probe to a node and returns the response. It ignores responses from other
// sources, such as a JetStream stream that captures the subject.
func (m *Monitor) ProbeNode(ctx context.Context, name string) (*nats.Msg, error) {
	if m.Link.muted.Load() {
		return nil, errNotConnected
	}
	responses := make(chan *nats.Msg, 16) // SubscribeSync would allocate 512 KiB for each probe
	sub, err := m.cfg.InternalConn.Load().ChanSubscribe(m.cfg.InternalConn.Load().NewInbox(), responses)
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Unsubscribe() }() // fails only on a closed connection
	if err := m.sendProbe(name, sub.Subject); err != nil {
		return nil, err
	}
	for {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case msg := <-responses:
			if len(msg.Data) == 0 && msg.Header.Get("Status") == "503" {
				return nil, nats.ErrNoResponders
			}
			if m.decodeProbe(msg).GetName() == name {
				return msg, nil
			}
		}
	}
}

// CheckLeader returns an error if this node follows a leader that its NATS clients cannot use yet.
// NATS servers propagate subscriptions and messages in order, so the subscriptions of a serving
// leader arrive here before its response does.
func (m *Monitor) CheckLeader(ctx context.Context) error {
	st := m.cfg.Node.Status()
	name := st.LeaderName
	if name == "" || st.Leader == st.ID || m.peersDenied() {
		return nil
	}
	response, err := m.ProbeNode(ctx, name)
	switch {
	case err != nil:
		return fmt.Errorf("leader %s is unreachable over NATS: %w", name, err)
	case response.Header.Get(notServingHeader) != "":
		return fmt.Errorf("leader %s is not accepting commands yet", name)
	}
	return nil
}

// NoteSubscribed records that the server has processed the leader's subscriptions, so later probes
// are ordered after them.
func (m *Monitor) NoteSubscribed() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.roundAtSubscribe = m.round
}

// AwaitReachable sends a round of probes and waits until enough members have responded to a recent
// probe sent after the leader subscribed. Interest and messages propagate in order, so those
// members then have the subscriptions. Earlier rounds count too, because a round trip may take
// longer than reachTimeout.
func (m *Monitor) AwaitReachable(ctx context.Context) bool {
	m.sendProbes()
	since := time.Now().Add(-m.cfg.NATSLost)
	responded := func(name string) bool {
		return m.responses[name].round > m.roundAtSubscribe && m.responses[name].at.After(since)
	}
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	for {
		m.mu.Lock()
		changed := m.changed
		m.mu.Unlock()
		if m.checkNATS(responded) == nil {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-m.ctx.Done():
			return false
		case <-changed:
		}
	}
}

// HealthyMember returns a suitable voter that reports itself healthy, or 0 if this node cannot reach
// one.
func (m *Monitor) HealthyMember(ctx context.Context, suitable func(raft.MemberID) bool) raft.MemberID {
	st := m.cfg.Node.Status()
	since := time.Now().Add(-m.cfg.NATSLost)
	caughtUp := func(id raft.MemberID) bool {
		return slices.ContainsFunc(st.Peers, func(peer node.PeerStatus) bool {
			return peer.ID == id && peer.Match >= st.Commit
		})
	}
	m.mu.Lock()
	members := m.handovers.Order(EffectiveConfig(&st).Members, caughtUp)
	m.mu.Unlock()
	return policy.Successor(members, st.ID, func(member *raft.Member) bool {
		if !suitable(member.ID) {
			return false
		}
		m.mu.Lock()
		a, ok := m.responses[member.Name]
		m.mu.Unlock()
		if ok && a.healthy && a.at.After(since) {
			return true
		}
		response := new(coorddv1.ProbeReply)
		return m.QueryPeer(ctx, member.ID, HealthRequest, response) && response.Healthy
	})
}

// NoteHandover makes HealthyMember prefer other members to the target of this transfer.
func (m *Monitor) NoteHandover(to raft.MemberID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.handovers.Add(to)
}

// commitHeader, in a probe response, carries the commit latency that the sender measured in the
// current and the previous step, so that the history outlives the leader. Each value is "START P50
// P99" in nanoseconds, where START is a Unix time. An idle leader sends no such header.
const commitHeader = "Coordd-Commit"
