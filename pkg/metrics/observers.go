package metrics

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport"
)

// TransportObserver records peer transport metrics.
type TransportObserver struct{ m *Metrics }

// NodeObserver records Raft node metrics.
type NodeObserver struct {
	node.NoObserver
	m *Metrics
}

// StorageObserver records log storage metrics.
type StorageObserver struct{ m *Metrics }

// ServiceObserver records request and NATS connection metrics.
type ServiceObserver struct{ m *Metrics }

// ApplyObserver records metrics derived from applied entries. The values are the same on all nodes.
type ApplyObserver struct{ m *Metrics }

// HTTPObserver records HTTP API metrics.
type HTTPObserver struct{ m *Metrics }

var (
	_ transport.Observer     = TransportObserver{}
	_ transport.PathObserver = TransportObserver{}

	_ node.Observer          = NodeObserver{}
	_ node.BroadcastObserver = NodeObserver{}
	_ storage.Observer       = StorageObserver{}
)

// Transport returns the observer for the peer transport.
func (m *Metrics) Transport() TransportObserver { return TransportObserver{m} }

// Node returns the observer for the node.
func (m *Metrics) Node() NodeObserver { return NodeObserver{m: m} }

// Storage returns the observer for the log.
func (m *Metrics) Storage() StorageObserver { return StorageObserver{m} }

// Service returns the observer for the service and its NATS connection.
func (m *Metrics) Service() ServiceObserver { return ServiceObserver{m} }

// Apply returns the observer for applied entries.
func (m *Metrics) Apply() ApplyObserver { return ApplyObserver{m} }

// HTTP returns the observer for the HTTP API.
func (m *Metrics) HTTP() HTTPObserver { return HTTPObserver{m} }

// HTTPDone implements gateway.Observer.
func (o HTTPObserver) HTTPDone(route, code string, took time.Duration, long bool) {
	o.m.httpRequests.WithLabelValues(route, code).Inc()
	if !long {
		o.m.httpDuration.Observe(took.Seconds())
	}
}

// LockWaited implements service.ApplyObserver.
func (o ApplyObserver) LockWaited(d time.Duration) { o.m.lockWait.Observe(d.Seconds()) }

// LockHeld implements service.ApplyObserver.
func (o ApplyObserver) LockHeld(d time.Duration) { o.m.lockHold.Observe(d.Seconds()) }

// PeerSent implements transport.Observer.
func (o TransportObserver) PeerSent(peer, transport string, bytes int) {
	o.m.peerSent.WithLabelValues(peer, transport).Add(float64(bytes))
}

// PeerReceived implements transport.Observer.
func (o TransportObserver) PeerReceived(peer, transport string, bytes int) {
	o.m.peerReceived.WithLabelValues(peer, transport).Add(float64(bytes))
}

// PeerSendFailed implements transport.Observer.
func (o TransportObserver) PeerSendFailed(peer, transport string) {
	o.m.peerSendFailures.WithLabelValues(peer, transport).Inc()
}

// PeerRejected implements transport.Observer.
func (o TransportObserver) PeerRejected(kind transport.Rejection) {
	o.m.peerRejected.WithLabelValues(string(kind)).Inc()
	if kind == transport.RejectTLS {
		o.m.HandshakeFailed("peer")
	}
}

// PeerMessage implements transport.PathObserver.
func (o TransportObserver) PeerMessage(transport, kind string) {
	o.m.peerMessages.WithLabelValues(transport, kind).Inc()
}

// PeerRoundTrip implements transport.Observer.
func (o TransportObserver) PeerRoundTrip(peer, transport string, seconds float64) {
	o.m.peerRoundTrip.WithLabelValues(peer, transport).Observe(seconds)
}

// Proposals implements node.Observer.
func (o NodeObserver) Proposals(outcome node.Outcome, count int) {
	o.m.proposals.WithLabelValues(string(outcome)).Add(float64(count))
}

// SnapshotSaved implements node.Observer.
func (o NodeObserver) SnapshotSaved(seconds float64, bytes int64) {
	o.m.snapshotSave.Observe(seconds)
	o.m.snapshotBytes.Store(bytes)
}

// SnapshotInstalled implements node.Observer.
func (o NodeObserver) SnapshotInstalled(seconds float64, bytes int64) {
	o.m.snapshotInstall.Observe(seconds)
	o.m.snapshotBytes.Store(bytes)
}

// SendFailed implements node.Observer.
func (o NodeObserver) SendFailed(raft.MemberID) { o.m.heartbeatSendFailures.Inc() }

// Broadcast implements node.BroadcastObserver.
func (o NodeObserver) Broadcast(seconds float64) { o.m.broadcast.Observe(seconds) }

// LogSync implements storage.Observer.
func (o StorageObserver) LogSync(seconds float64, _, _ int) { o.m.logSync.Observe(seconds) }

// DBSize implements storage.Observer.
func (o StorageObserver) DBSize(bytes int64) { o.m.dbBytes.Store(bytes) }

// Recovering implements storage.Observer. It does nothing: each scrape reads the value from State.
func (o StorageObserver) Recovering(bool) {}

// SnapshotBytes returns the file size of the newest snapshot that was saved, installed or found.
func (m *Metrics) SnapshotBytes() uint64 { return uint64(max(m.snapshotBytes.Load(), 0)) }

// FoundSnapshot records the size of a snapshot that existed at startup.
func (m *Metrics) FoundSnapshot(bytes int64) { m.snapshotBytes.Store(bytes) }

// DBBytes returns the last measured size of the log's files.
func (m *Metrics) DBBytes() uint64 { return uint64(max(m.dbBytes.Load(), 0)) }

// NATSConnected implements natsserver.Observer. It does nothing: each scrape reads the value from
// State.
func (o ServiceObserver) NATSConnected(bool) {}

// NATSReconnected implements natsserver.Observer.
func (o ServiceObserver) NATSReconnected() { o.m.natsReconnects.Inc() }

// NATSSlowConsumer implements natsserver.Observer.
func (o ServiceObserver) NATSSlowConsumer() { o.m.natsSlowConsumers.Inc() }

// RequestDone implements service.Observer.
func (o ServiceObserver) RequestDone(op, code string, took time.Duration) {
	o.m.requests.WithLabelValues(op, code).Observe(took.Seconds())
}

// DuplicateRequest implements service.Observer.
func (o ServiceObserver) DuplicateRequest() { o.m.duplicateRequests.Inc() }

// QuotaRefused implements service.Observer.
func (o ServiceObserver) QuotaRefused(kind string) { o.m.quotaRejections.WithLabelValues(kind).Inc() }

// CertificateEnds records a certificate's expiry time.
func (m *Metrics) CertificateEnds(kind string, end time.Time) {
	m.tlsExpiry.WithLabelValues(kind).Set(float64(end.Unix()))
}

// HandshakeFailed counts a failed TLS handshake. kind is peer, route, nats, http or external.
func (m *Metrics) HandshakeFailed(kind string) { m.tlsFailures.WithLabelValues(kind).Inc() }

// AuditDropped counts a lost audit record.
func (m *Metrics) AuditDropped() { m.auditDropped.Inc() }

// ClockJumped counts a jump of the wall clock.
func (m *Metrics) ClockJumped() { m.clockJumps.Inc() }
