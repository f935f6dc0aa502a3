package service

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/document"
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
// are down. A single-node cluster, or a node that uses an external NATS server, probes itself
// through its server.
type prober struct {
	s     *Service
	inbox string

	sightings *sightings

	mu               sync.Mutex
	round            uint64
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
		inbox:          s.internalConn.NewInbox(),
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
	st := p.s.node.Status()
	others, need := policy.Probed(effectiveConfig(&st).Members, st.ID)
	if p.s.cfg.ExternalNATS || len(others) == 0 {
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
	var surveyed time.Time
	for {
		p.send()
		if now := time.Now(); now.Sub(surveyed) >= surveyRounds*p.s.cfg.Timing.ProbeInterval {
			surveyed = now
			p.survey(now)
		}
		p.noteLeader()
		if r := p.s.leadership.Load(); r != nil {
			r.progress.sample(time.Now(), p.s.node.Status().Commit)
		}
		wait := p.s.cfg.Timing.ProbeInterval
		if !p.healthy() {
			wait /= 20
		}
		select {
		case <-p.s.ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// survey probes the members that send skips: learners, and all members on an external NATS server.
// Their responses update the sightings and the activity, but not this node's health.
func (p *prober) survey(now time.Time) {
	st := p.s.node.Status()
	others := slices.DeleteFunc(memberNames(effectiveConfig(&st)), func(name string) bool { return name == p.s.cfg.Name })
	p.sightings.track(others, now)
	probed, _ := p.targets()
	for _, name := range others {
		if !slices.Contains(probed, name) && p.s.nc.IsConnected() {
			// No round has the number 0. A probe that cannot be sent counts as unanswered.
			_ = p.s.internalConn.PublishRequest(p.s.addPrefix(subjects.Node(name, "probe")), p.inbox+".0", nil)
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

// send sends one round of probes and returns its number.
func (p *prober) send() uint64 {
	names, _ := p.targets()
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
	for r, at := range p.sent {
		if now.Sub(at) > p.s.cfg.Timing.NATSLost {
			delete(p.sent, r)
		}
	}
	p.mu.Unlock()
	reply := p.inbox + "." + strconv.FormatUint(round, 10) + "_"
	if !p.s.nc.IsConnected() {
		return round // a leader that cannot receive client requests must not appear healthy
	}
	for _, name := range names {
		// A probe that cannot be sent counts as unanswered.
		_ = p.s.internalConn.PublishRequest(p.s.addPrefix(subjects.Node(name, "probe")), reply+name, nil)
	}
	return round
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
	if err != nil || len(msg.Data) == 0 {
		return
	}
	var m coorddv1.ProbeReply
	if document.Decode(msg.Data, &m) != nil {
		return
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
	if p.s.internalConn.HeadersSupported() {
		response.Header = p.responseHeader(time.Now())
	}
	_ = msg.RespondMsg(response)
}

func (p *prober) responseHeader(now time.Time) nats.Header {
	h := nats.Header{}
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
	responses := make(chan *nats.Msg, 16) // SubscribeSync would allocate 512 KiB for each probe
	sub, err := s.internalConn.ChanSubscribe(s.internalConn.NewInbox(), responses)
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Unsubscribe() }() // fails only on a closed connection
	if err := s.internalConn.PublishRequest(s.addPrefix(subjects.Node(name, "probe")), sub.Subject, nil); err != nil {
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
			if reply := new(coorddv1.ProbeReply); document.Decode(msg.Data, reply) == nil && reply.Name == name {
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
	if name == "" || st.Leader == st.ID {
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

// healthy reports whether enough members have responded to a recent probe.
func (p *prober) healthy() bool { return p.healthyFor(0) }

// healthyFor reports whether the node stays healthy for d even without another response.
func (p *prober) healthyFor(d time.Duration) bool {
	since := time.Now().Add(d - p.s.cfg.Timing.NATSLost)
	names, need := p.targets()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.hasResponsesLocked(names, need, func(a probeResponse) bool { return a.at.After(since) })
}

// lost reports whether too few members have responded recently for this node to serve clients.
// Unlike healthy, it allows recently added members time to connect their NATS servers.
func (p *prober) lost() bool {
	since := time.Now().Add(-p.s.cfg.Timing.NATSLost)
	names, need := p.targets()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range names {
		if first, ok := p.probedSince[name]; !ok || first.After(since) || p.responses[name].at.After(since) {
			need--
		}
	}
	return need > 0
}

// hasLateResponses reports whether responses from enough members are still arriving, although late.
func (p *prober) hasLateResponses() bool {
	since := time.Now().Add(-p.s.cfg.Timing.NATSLost)
	names, need := p.targets()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range names {
		if p.lastResponseAt[name].After(since) {
			need--
		}
	}
	return need <= 0
}

func (p *prober) hasResponsesLocked(names []string, need int, accept func(probeResponse) bool) bool {
	for _, name := range names {
		if a, ok := p.responses[name]; ok && accept(a) {
			need--
		}
	}
	return need <= 0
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
	names, need := p.targets()
	limit := time.NewTimer(reachTimeout)
	defer limit.Stop()
	for {
		p.mu.Lock()
		ok := p.hasResponsesLocked(names, need, func(a probeResponse) bool {
			return a.round > p.roundAtSubscribe && a.at.After(since)
		})
		changed := p.changed
		p.mu.Unlock()
		if ok {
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
