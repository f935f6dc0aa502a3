package service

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

// reachTimeout is how long reachable waits for responses.
const reachTimeout = 250 * time.Millisecond

// surveyRounds is the number of probe intervals between surveys.
const surveyRounds = 2

// prober checks NATS connectivity between this node and the others. A probe makes a round trip
// through another member's server, because the in-process connection stays up even when the routes
// are down. A single-node cluster probes itself, and so does every node on an external server.
type prober struct {
	s     *Service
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

	leaderSeen time.Time // last contact with a leader
	handovers  policy.Attempts
}

// probeResponse is a member's latest response.
type probeResponse struct {
	round   uint64
	at      time.Time // when the probe was sent; the member was reachable then
	healthy bool      // the member's self-reported health
}

func newProber(s *Service) *prober {
	return &prober{
		s:              s,
		inbox:          s.internalConn.Load().NewInbox(),
		probed:         make(chan struct{}, 1),
		sightings:      newSightings(),
		sent:           make(map[uint64]time.Time),
		responses:      make(map[string]probeResponse),
		probedSince:    make(map[string]time.Time),
		lastResponseAt: make(map[string]time.Time),
		lastReplyAt:    make(map[string]time.Time),
		changed:        make(chan struct{}),
		leaderSeen:     s.started,
	}
}

// targets returns the nodes to probe and how many of them must respond.
func (p *prober) targets() (names []string, need int) {
	others, need := p.otherVoters()
	if len(others) == 0 || p.peersDenied() {
		return []string{p.s.cfg.Name}, 1
	}
	for i := range others {
		names = append(names, others[i].Name)
	}
	return names, need
}

// run sends periodic probes. It runs on every node, because followers also need to know whether
// they could serve clients. It probes more often while unhealthy, so that startup and recovery are
// detected quickly.
func (p *prober) run() {
	for {
		p.send()
		notify(p.probed)
		p.noteLeader()
		if r := p.s.leadership.Load(); r != nil {
			r.progress.sample(time.Now(), p.s.node.Status().Commit)
		}
		wait := p.s.cfg.Timing.ProbeInterval
		switch {
		case p.healthy():
		case p.s.cfg.ExternalNATS: // the server logs each probe that it denies
			wait /= 5
		default:
			wait /= 20
		}
		select {
		case <-p.s.ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

func (p *prober) noteLeader() {
	if st := p.s.node.Status(); st.Leader != 0 {
		p.mu.Lock()
		p.leaderSeen = time.Now().Add(-st.LeaderContact)
		p.mu.Unlock()
	}
}

// leaderAge returns the time since this node's last contact with a leader.
func (s *Service) leaderAge() time.Duration {
	if st := s.node.Status(); st.Leader != 0 {
		return st.LeaderContact
	}
	s.prober.mu.Lock()
	defer s.prober.mu.Unlock()
	return time.Since(s.prober.leaderSeen)
}

// send sends one round of probes and returns its number. Some rounds survey all members, including
// the learners, for the sightings and the activity.
func (p *prober) send() uint64 {
	names, _ := p.targets()
	self := p.s.cfg.Name
	if p.s.cfg.ExternalNATS {
		names = append(names, self)
	}
	st := p.s.node.Status()
	p.mu.Lock()
	p.round++
	round := p.round
	now := time.Now()
	p.sent[round] = now
	maps.DeleteFunc(p.probedSince, func(name string, _ time.Time) bool { return !slices.Contains(names, name) })
	for _, name := range names {
		if _, ok := p.probedSince[name]; !ok {
			p.probedSince[name] = now
		}
	}
	maps.DeleteFunc(p.sent, func(_ uint64, at time.Time) bool { return now.Sub(at) > p.s.cfg.Timing.NATSLost })
	if now.Sub(p.surveyed) >= surveyRounds*p.s.cfg.Timing.ProbeInterval {
		p.surveyed = now
		others := slices.DeleteFunc(memberNames(effectiveConfig(&st)), func(name string) bool { return name == self })
		p.sightings.track(others, now)
		names = append(names, others...)
	}
	p.mu.Unlock()
	reply := p.inbox + "." + strconv.FormatUint(round, 10) + "_"
	if !p.s.Conn().IsConnected() {
		return round // a leader that cannot receive client requests must not appear healthy
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		_ = p.s.sendProbe(name, reply+name) // a probe that cannot be sent counts as unanswered
	}
	return round
}

func (s *Service) sendProbe(name, reply string) error {
	return s.publish(s.internalConn, &nats.Msg{Subject: s.addPrefix(subjects.Node(name, "probe")), Reply: reply})
}

// decodeProbe returns nil unless msg is a response from this cluster. Releases before 0.6.0 do not
// name their cluster, and the routes of embedded servers admit no other.
func (s *Service) decodeProbe(msg *nats.Msg) *coorddv1.ProbeReply {
	id, m := msg.Header.Get(verb.ClusterHeader), new(coorddv1.ProbeReply)
	own := !s.cfg.ExternalNATS || id == s.clusterID() ||
		id == "" && (s.node.ClusterVersion() < version.V060 || !s.Conn().HeadersSupported())
	if !own || len(msg.Data) == 0 || document.Decode(msg.Data, m) != nil {
		return nil
	}
	return m
}

// isSilent reports whether the probes of a member have vanished for Timing.NATSLost. The server
// needs several times as long to close a route that drops packets.
func (p *prober) isSilent(name string) bool {
	since := time.Now().Add(-p.s.cfg.Timing.NATSLost)
	p.mu.Lock()
	defer p.mu.Unlock()
	first, probed := p.probedSince[name]
	return probed && first.Before(since) && p.lastReplyAt[name].Before(since)
}

// receive processes a probe response. "No responders" shows only that the probe has not vanished.
func (p *prober) receive(msg *nats.Msg) {
	number, target, _ := strings.Cut(msg.Subject[strings.LastIndexByte(msg.Subject, '.')+1:], "_")
	p.mu.Lock()
	if _, probed := p.probedSince[target]; probed {
		p.lastReplyAt[target] = time.Now()
	}
	p.mu.Unlock()
	round, err := strconv.ParseUint(number, 10, 64)
	m := p.s.decodeProbe(msg)
	if err != nil || m == nil {
		return
	}
	if m.Name != p.s.cfg.Name {
		p.heard.Store(true)
	}
	p.sightings.recordResponse(m.Name, msg.Header.Values(downHeader), time.Now())
	p.s.sm.activity.recordRemote(time.Now(), msg.Header.Values(commitHeader))
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, probed := p.probedSince[m.Name]; probed {
		p.lastResponseAt[m.Name] = time.Now()
	}
	at, ok := p.sent[round]
	if old := p.responses[m.Name]; !ok || round < old.round {
		return
	}
	p.responses[m.Name] = probeResponse{round: round, at: at, healthy: m.Healthy}
	close(p.changed)
	p.changed = make(chan struct{})
}

// notServingHeader marks the probe response of a node that does not accept commands. It is not a
// field of ProbeReply, because releases 0.1.0 and 0.2.0 reject a response with an unknown field.
const notServingHeader = "Coordd-Not-Serving"

// respond replies to another member's probe, reporting whether this node can reach a quorum.
func (p *prober) respond(msg *nats.Msg) {
	if !p.s.validReplySubject(msg.Reply) {
		return
	}
	reply := &coorddv1.ProbeReply{Name: p.s.cfg.Name, Healthy: p.healthy()}
	body, err := document.Encode(reply, document.IsJSON(msg.Data))
	if err != nil {
		return
	}
	response := &nats.Msg{Data: body}
	if p.s.internalConn.Load().HeadersSupported() {
		response.Header = p.responseHeader(time.Now())
	}
	_ = msg.RespondMsg(response)
}

func (p *prober) responseHeader(now time.Time) nats.Header {
	h := p.s.clusterHeader()
	if !p.s.Serving() {
		h.Set(notServingHeader, "true")
	}
	if down := p.sightings.report(now, p.s.cfg.Timing.NATSLost); len(down) > 0 {
		h[downHeader] = down
	}
	if commits := p.s.sm.activity.report(now); len(commits) > 0 {
		h[commitHeader] = commits
	}
	return h
}

// probeNode sends one probe to a node and returns the response. It ignores responses from other
// sources, such as a JetStream stream that captures the subject.
func (s *Service) probeNode(ctx context.Context, name string) (*nats.Msg, error) {
	if s.link.muted.Load() {
		return nil, errNotConnected
	}
	responses := make(chan *nats.Msg, 16) // SubscribeSync would allocate 512 KiB for each probe
	sub, err := s.internalConn.Load().ChanSubscribe(s.internalConn.Load().NewInbox(), responses)
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Unsubscribe() }() // fails only on a closed connection
	if err := s.sendProbe(name, sub.Subject); err != nil {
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
			if s.decodeProbe(msg).GetName() == name {
				return msg, nil
			}
		}
	}
}

// CheckLeader returns an error if this node follows a leader that its NATS clients cannot use yet.
// NATS servers propagate subscriptions and messages in order, so the subscriptions of a serving
// leader arrive here before its response does.
func (s *Service) CheckLeader(ctx context.Context) error {
	st := s.node.Status()
	name := st.LeaderName
	if name == "" || st.Leader == st.ID || s.prober.peersDenied() {
		return nil
	}
	response, err := s.probeNode(ctx, name)
	switch {
	case err != nil:
		return fmt.Errorf("leader %s is unreachable over NATS: %w", name, err)
	case response.Header.Get(notServingHeader) != "":
		return fmt.Errorf("leader %s is not accepting commands yet", name)
	}
	return nil
}

// subscribed records that the server has processed the leader's subscriptions, so later probes are
// ordered after them.
func (p *prober) subscribed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.roundAtSubscribe = p.round
}

// reachable sends a round of probes and waits until enough members have responded to a recent probe
// sent after the leader subscribed. Interest and messages propagate in order, so those members then
// have the subscriptions. Earlier rounds count too, because a round trip may take longer than
// reachTimeout.
func (p *prober) reachable(ctx context.Context) bool {
	p.send()
	since := time.Now().Add(-p.s.cfg.Timing.NATSLost)
	responded := func(name string) bool {
		return p.responses[name].round > p.roundAtSubscribe && p.responses[name].at.After(since)
	}
	limit := time.NewTimer(reachTimeout)
	defer limit.Stop()
	for {
		p.mu.Lock()
		changed := p.changed
		p.mu.Unlock()
		if p.check(responded) == nil {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-p.s.ctx.Done():
			return false
		case <-limit.C:
			return false
		case <-changed:
		}
	}
}

func anyMember(raft.MemberID) bool { return true }

// healthyMember returns a suitable voter that reports itself healthy, or 0 if this node cannot reach
// one.
func (p *prober) healthyMember(ctx context.Context, suitable func(raft.MemberID) bool) raft.MemberID {
	st := p.s.node.Status()
	since := time.Now().Add(-p.s.cfg.Timing.NATSLost)
	caughtUp := func(id raft.MemberID) bool {
		return slices.ContainsFunc(st.Peers, func(peer node.PeerStatus) bool {
			return peer.ID == id && peer.Match >= st.Commit
		})
	}
	p.mu.Lock()
	members := p.handovers.Order(effectiveConfig(&st).Members, caughtUp)
	p.mu.Unlock()
	return policy.Successor(members, st.ID, func(m *raft.Member) bool {
		if !suitable(m.ID) {
			return false
		}
		p.mu.Lock()
		a, ok := p.responses[m.Name]
		p.mu.Unlock()
		if ok && a.healthy && a.at.After(since) {
			return true
		}
		response := new(coorddv1.ProbeReply)
		return p.s.requestPeer(ctx, m.ID, healthRequest, response) && response.Healthy
	})
}

// noteHandover makes healthyMember prefer other members to the target of this transfer.
func (p *prober) noteHandover(to raft.MemberID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handovers.Add(to)
}
