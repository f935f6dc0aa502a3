package service

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

var (
	errNotConnected = errors.New("not connected to NATS, or its server does not deliver this node's probes")
	errNoNATSQuorum = errors.New("cannot reach a quorum of members over NATS")
)

// check is the health rule for embedded and external NATS: a node needs its required subscriptions,
// its server, and a path to a quorum. check calls responded with p.mu held.
func (p *prober) check(responded func(name string) bool) error {
	denied, _ := p.s.link.denials()
	for _, subject := range denied {
		// A cluster that was never permitted to serve locks can still serve IDs.
		needed := p.revoked.Load() || strings.Contains(subject, ".~.session.")
		if subject == subscriptionLimit || needed && slices.Contains(requiredSubjects, p.s.trimPrefix(subject)) {
			return fmt.Errorf("NATS rejects a subscription to %s", strings.Replace(subject, "~", "*", 1))
		}
	}
	names, need := p.targets()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.s.cfg.ExternalNATS && !responded(p.s.cfg.Name) {
		return errNotConnected
	}
	if all := len(names); all-len(slices.DeleteFunc(names, responded)) < need {
		return errNoNATSQuorum
	}
	return nil
}

// healthy reports whether the responses to recent probes pass the check.
func (p *prober) healthy() bool { return p.errorAfter(0) == nil }

// errorAfter returns the fault that the node has after d without another response, or nil.
func (p *prober) errorAfter(d time.Duration) error {
	since := time.Now().Add(d - p.s.cfg.Timing.NATSLost)
	return p.check(func(name string) bool { return p.responses[name].at.After(since) })
}

// lost reports whether this node cannot serve clients. Unlike healthy, it allows recently added
// members time to connect their NATS servers.
func (p *prober) lost() bool {
	since := time.Now().Add(-p.s.cfg.Timing.NATSLost)
	return p.check(func(name string) bool {
		first, ok := p.probedSince[name]
		return !ok || first.After(since) || p.responses[name].at.After(since)
	}) != nil
}

// hasLateResponses reports whether responses from enough members are still arriving, although late.
func (p *prober) hasLateResponses() bool { return p.errorDespiteDelay() == nil }

func (p *prober) errorDespiteDelay() error {
	since := time.Now().Add(-p.s.cfg.Timing.NATSLost)
	return p.check(func(name string) bool { return p.lastResponseAt[name].After(since) })
}

// peersDenied reports whether NATS forbids probes of other members. Clients can still be served, so
// the node then depends only on its own server.
func (p *prober) peersDenied() bool { return int64(time.Since(p.s.started)) < p.deniedUntil.Load() }

// noteDenied makes peersDenied true for long enough that a survey can renew it.
func (p *prober) noteDenied() {
	p.deniedUntil.Store(int64(time.Since(p.s.started) + 2*p.s.cfg.Timing.NATSLost))
}

func (p *prober) otherVoters() ([]raft.Member, int) {
	st := p.s.node.Status()
	return policy.Probed(effectiveConfig(&st).Members, st.ID)
}

// noteError records an error of the server if it affects the node's health.
func (p *prober) noteError(err error) {
	if natsconn.IsRevoked(err) && natsconn.Denies(err, ".~.") {
		p.revoked.Store(true)
	}
	// This is only a warning, because a client can choose a forbidden reply subject.
	if natsconn.Denies(err, "Publish to") && !natsconn.Denies(err, subjects.NodePrefix) && !natsserver.IsOptional(err.Error()) {
		p.responseDenied.Store(new(time.Now()))
	}
	others, _ := p.otherVoters()
	for _, m := range others {
		if p.s.cfg.ExternalNATS && natsconn.DeniesPublish(err, p.s.addPrefix(subjects.Node(m.Name, "probe"))) {
			p.noteDenied()
		}
	}
}

// checkIsolation detects a denial by the permissions of a leaf connection or a route, which causes no
// error: a quorum is running, but no voter has ever received a response from another.
func (p *prober) checkIsolation() {
	if p.heard.Load() || !p.s.HasLeader() || !p.peersDenied() && !p.lost() {
		return
	}
	others, _ := p.otherVoters()
	for _, m := range others {
		if heard := new(coorddv1.ProbeReply); p.s.requestPeer(p.s.ctx, m.ID, heardRequest, heard) && heard.Healthy {
			return
		}
	}
	p.noteDenied()
}
