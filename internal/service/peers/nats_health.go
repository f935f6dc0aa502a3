package peers

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

var (
	errNotConnected = errors.New("not connected to NATS, or its server does not deliver this node's probes")
	errNoNATSQuorum = errors.New("cannot reach a quorum of members over NATS")
)

// checkNATS is the health rule for embedded and external NATS: a node needs its required
// subscriptions, its server, and a path to a quorum. It calls responded with m.mu held.
func (m *Monitor) checkNATS(responded func(name string) bool) error {
	denied, _ := m.Link.denials()
	for _, subject := range denied {
		// A cluster that was never permitted to serve locks can still serve IDs.
		needed := m.revoked.Load() || strings.Contains(subject, ".~.session.")
		required := slices.Contains(requiredSubjects, strings.TrimPrefix(subject, m.cfg.SubjectPrefix))
		if subject == subscriptionLimit || needed && required {
			return fmt.Errorf("NATS rejects a subscription to %s", strings.Replace(subject, "~", "*", 1))
		}
	}
	names, need := m.probeTargets()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cfg.ExternalNATS && !responded(m.cfg.Name) {
		return errNotConnected
	}
	if all := len(names); all-len(slices.DeleteFunc(names, responded)) < need {
		return errNoNATSQuorum
	}
	return nil
}

// NATSHealthy reports whether this node could serve clients over NATS; see checkNATS.
func (m *Monitor) NATSHealthy() bool { return m.NATSErrorAfter(0) == nil }

// NATSErrorAfter returns the fault that the node has after d without another response, or nil.
func (m *Monitor) NATSErrorAfter(d time.Duration) error {
	since := time.Now().Add(d - m.cfg.NATSLost)
	return m.checkNATS(func(name string) bool { return m.responses[name].at.After(since) })
}

// CutOff reports whether a quorum has been unreachable over NATS for NATSLost. Unlike NATSHealthy,
// it allows new members time to connect their NATS servers, so a starting node is neither healthy
// nor cut off.
func (m *Monitor) CutOff() bool {
	since := time.Now().Add(-m.cfg.NATSLost)
	return m.checkNATS(func(name string) bool {
		first, ok := m.probedSince[name]
		return !ok || first.After(since) || m.responses[name].at.After(since)
	}) != nil
}

// HasLateResponses reports whether responses from enough members are still arriving, although late.
func (m *Monitor) HasLateResponses() bool { return m.errorDespiteDelay() == nil }

func (m *Monitor) errorDespiteDelay() error {
	since := time.Now().Add(-m.cfg.NATSLost)
	return m.checkNATS(func(name string) bool { return m.lastResponseAt[name].After(since) })
}

// peersDenied reports whether NATS forbids probes of other members. Clients can still be served, so
// the node then depends only on its own server.
func (m *Monitor) peersDenied() bool { return int64(time.Since(m.started)) < m.deniedUntil.Load() }

// noteDenied makes peersDenied true for long enough that a survey can renew it.
func (m *Monitor) noteDenied() {
	m.deniedUntil.Store(int64(time.Since(m.started) + 2*m.cfg.NATSLost))
}

func (m *Monitor) otherVoters() ([]raft.Member, int) {
	st := m.cfg.Node.Status()
	return policy.Probed(EffectiveConfig(&st).Members, st.ID)
}

// noteError records an error of the server if it affects the node's health.
func (m *Monitor) noteError(err error) {
	if natsconn.IsRevoked(err) && natsconn.Denies(err, ".~.") {
		m.revoked.Store(true)
	}
	// This is only a warning, because a client can choose a forbidden reply subject.
	if natsconn.Denies(err, "Publish to") && !natsconn.Denies(err, subjects.NodePrefix) && !natsserver.IsOptional(err.Error()) {
		m.responseDenied.Store(new(time.Now()))
	}
	others, _ := m.otherVoters()
	for _, member := range others {
		if m.cfg.ExternalNATS && natsconn.DeniesPublish(err, m.probeSubject(member.Name)) {
			m.noteDenied()
		}
	}
}

// checkIsolation detects a denial by the permissions of a leaf connection or a route, which causes
// no error: a quorum is running, but no voter has ever received a response from another.
func (m *Monitor) checkIsolation() {
	if m.heard.Load() || !m.HasLeader() || !m.peersDenied() && !m.CutOff() {
		return
	}
	others, _ := m.otherVoters()
	for _, member := range others {
		if heard := new(coorddv1.ProbeReply); m.QueryPeer(m.ctx, member.ID, heardRequest, heard) && heard.Healthy {
			return
		}
	}
	m.noteDenied()
}

// NATSError returns the reason that this node could not serve clients over NATS, or nil. Unlike
// NATSHealthy, it reports even a brief disconnection.
func (m *Monitor) NATSError() error {
	err := cmp.Or(m.NATSYielded(), m.NATSErrorAfter(0))
	if err == nil && !m.Conn().IsConnected() { // last, because the call blocks during a connection attempt
		return errNotConnected
	}
	return err
}

// requiredSubjects stand for the subscriptions without which a leader serves no lock. Their
// namespace is invalid, so every node can hold them, and learns of a denial before it leads.
var requiredSubjects = []string{
	verb.SessionOpen.Subject("~", ""), verb.SessionKeepalive.Subject("~", ""),
	verb.LockAcquire.Subject("~", "") + ".>", verb.LockRelease.Subject("~", "") + ".>",
}
