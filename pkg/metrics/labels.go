package metrics

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/transport"
)

var (
	// codesByVerb assigns each code to one verb that can return it.
	codesByVerb = map[*verb.Spec][]string{
		verb.SessionKeepalive: {coorddv1.CodeSessionUnknown, coorddv1.CodeSessionExpired, coorddv1.CodeWrongCluster},
		verb.LockAcquire: {
			coorddv1.CodeBadRequest, coorddv1.CodeBadName, coorddv1.CodeDenied, coorddv1.CodeWaitTimeout,
			coorddv1.CodeDeadlineExceeded, coorddv1.CodeRequestStale, coorddv1.CodeRequestReused,
			coorddv1.CodeLimitMismatch, coorddv1.CodeDeadlock, coorddv1.CodeTooLarge, coorddv1.CodeNotLeader,
			coorddv1.CodeLocked, coorddv1.CodeBusy, coorddv1.CodeWindowFull, coorddv1.CodeQuota,
			coorddv1.CodeInternal, coorddv1.CodeOutcomeUnknown, coorddv1.CodeTimeout,
		},
		verb.LockRelease:  {coorddv1.CodeNotHeld},
		verb.LockHandOver: {coorddv1.CodeNotFound},
		verb.IDCreate:     {coorddv1.CodeSeqConflict},
		verb.IDAlloc: {
			coorddv1.CodeSeqNotFound, coorddv1.CodeSeqExhausted, coorddv1.CodeCountTooLarge, coorddv1.CodeRestored,
		},
		verb.IDAdvance:     {coorddv1.CodeSeqBackward},
		verb.WorkerAcquire: {coorddv1.CodePoolFull, coorddv1.CodeTimeOverflow},
		verb.WorkerExtend:  {coorddv1.CodeLeaseLost},
		verb.MemberAdd:     {coorddv1.CodeMemberExists, coorddv1.CodeChangeInProgress},
		verb.MemberRemove:  {coorddv1.CodeLastVoter},
	}
	rejectionKinds = []transport.Rejection{
		transport.RejectProtocol, transport.RejectCluster, transport.RejectMember, transport.RejectIncarnation,
		transport.RejectFrame, transport.RejectTimeout, transport.RejectTransport, transport.RejectTLS,
		transport.RejectDatagram, transport.RejectSession, transport.RejectForged, transport.RejectReplay,
	}
)

// fillKnownLabels initializes the series for known label values to zero. For
// request_duration_seconds, it initializes only each verb with OK and each code with one verb. The
// full cross product would make up 90% of a scrape, and most combinations never occur.
func (m *Metrics) fillKnownLabels() {
	for _, o := range []node.Outcome{node.OutcomeApplied, node.OutcomeNotLeader, node.OutcomeBusy, node.OutcomeTooLarge,
		node.OutcomeLost, node.OutcomeStopped} {
		m.proposals.WithLabelValues(string(o))
	}
	for _, v := range verb.All() {
		m.requests.WithLabelValues(v.Name, "OK")
		for _, code := range codesByVerb[v] {
			m.requests.WithLabelValues(v.Name, code)
		}
	}
	m.httpRequests.WithLabelValues("none", coorddv1.CodeNotFound) // unknown route
	for _, k := range verb.Quotas() {
		m.quotaRejections.WithLabelValues(k)
	}
	for _, k := range rejectionKinds {
		m.peerRejected.WithLabelValues(string(k))
	}
	for _, k := range []string{transport.KindControl, transport.KindSmallAppend, transport.KindLargeAppend} {
		m.peerMessages.WithLabelValues("tcp", k)
		m.peerMessages.WithLabelValues("udp", k)
	}
	m.tlsExpiry.WithLabelValues("node")
	m.tlsExpiry.WithLabelValues("external")
	for _, k := range []string{"peer", "route", "nats", "http", "external"} {
		m.tlsFailures.WithLabelValues(k)
	}
	m.KnowPeers("tcp", []string{"none"})
}

// KnowRoutes initializes the series of the given HTTP routes to zero.
func (m *Metrics) KnowRoutes(routes []string) {
	for _, r := range routes {
		m.httpRequests.WithLabelValues(r, "OK")
	}
}

// KnowPeers initializes the series of the given peers to zero. A node without peers exports these
// families with the peer "none".
func (m *Metrics) KnowPeers(transport string, peers []string) {
	if len(peers) == 0 {
		return
	}
	m.peerRoundTrip.DeleteLabelValues("none", transport)
	m.peerSent.DeleteLabelValues("none", transport)
	m.peerReceived.DeleteLabelValues("none", transport)
	m.peerSendFailures.DeleteLabelValues("none", transport)
	for _, p := range peers {
		m.peerRoundTrip.WithLabelValues(p, transport)
		m.peerSent.WithLabelValues(p, transport)
		m.peerReceived.WithLabelValues(p, transport)
		m.peerSendFailures.WithLabelValues(p, transport)
	}
}
