package metrics

import (
	"runtime"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

const namespace = "coordd"

// Build identifies the running binary.
type Build struct {
	Version   string
	Revision  string
	GoVersion string
}

// Metrics holds all metrics of one node. Its methods are safe for concurrent use.
type Metrics struct {
	registry      *prometheus.Registry
	nodeRegistry  *prometheus.Registry // the part of registry that describes the node, not the process
	state         *stateCollector
	dbBytes       atomic.Int64
	snapshotBytes atomic.Int64

	proposals             *prometheus.CounterVec
	heartbeatSendFailures prometheus.Counter
	broadcast             prometheus.Histogram

	logSync         prometheus.Histogram
	snapshotSave    prometheus.Histogram
	snapshotInstall prometheus.Histogram

	peerRoundTrip    *prometheus.HistogramVec
	peerSent         *prometheus.CounterVec
	peerReceived     *prometheus.CounterVec
	peerSendFailures *prometheus.CounterVec
	peerRejected     *prometheus.CounterVec
	peerMessages     *prometheus.CounterVec

	natsReconnects    prometheus.Counter
	natsSlowConsumers prometheus.Counter
	requests          *prometheus.HistogramVec
	httpRequests      *prometheus.CounterVec
	httpDuration      prometheus.Histogram

	lockWait          prometheus.Histogram
	lockHold          prometheus.Histogram
	duplicateRequests prometheus.Counter
	quotaRejections   *prometheus.CounterVec
	auditDropped      prometheus.Counter
	clockJumps        prometheus.Counter
	tlsExpiry         *prometheus.GaugeVec
	tlsFailures       *prometheus.CounterVec
}

// New creates all metrics in a new registry.
func New(build Build) *Metrics {
	if build.GoVersion == "" {
		build.GoVersion = runtime.Version()
	}
	m := &Metrics{
		registry:     prometheus.NewRegistry(),
		nodeRegistry: prometheus.NewRegistry(),
		state:        newStateCollector(),

		proposals: counters("proposals_total",
			"Proposals by result. The outcome of leadership_lost is unknown; "+
				"all other failed proposals were not executed.", "result"),
		heartbeatSendFailures: counter("heartbeat_send_failures_total",
			"Number of peer connection failures. Messages, including heartbeats, are lost until the peer reconnects."),
		broadcast: histogram("heartbeat_broadcast_seconds",
			"Time from sending a heartbeat round until a quorum responded, measured on the leader."),

		logSync: histogram("log_sync_duration_seconds",
			"Latency of a durable log write, including the transaction, hard state and fsync."),
		snapshotSave: histogram("snapshot_save_duration_seconds", "Time to write a snapshot."),
		snapshotInstall: histogram("snapshot_install_duration_seconds",
			"Time to install a snapshot received from the leader."),

		peerRoundTrip: histograms("peer_round_trip_seconds",
			"Round-trip time to a peer, measured by the transport.", "peer", "transport"),
		peerSent:     counters("peer_sent_bytes_total", "Bytes sent to a peer.", "peer", "transport"),
		peerReceived: counters("peer_received_bytes_total", "Bytes received from a peer.", "peer", "transport"),
		peerSendFailures: counters("peer_send_failures_total",
			"Messages to a peer that were dropped or failed to send.", "peer", "transport"),
		peerRejected: counters("peer_rejected_total",
			"Rejected peer connections and dropped datagrams, by reason.", "kind"),
		peerMessages: counters("peer_messages_total",
			"Raft messages by the transport used, with --peer-transport udp. A small append is at most 8 KiB.",
			"transport", "kind"),

		natsReconnects: counter("nats_reconnects_total", "Number of times that the node reconnected to NATS."),
		natsSlowConsumers: counter("nats_slow_consumers_total",
			"Number of times that NATS dropped messages because this node was a slow consumer."),
		requests: histograms("request_duration_seconds",
			"Client request latency, by verb and result code.", "op", "code"),

		httpRequests: counters("http_requests_total", "HTTP API requests, by route and result code.", "op", "code"),
		httpDuration: histogram("http_request_duration_seconds",
			"HTTP API request latency, excluding streams and requests that wait for a lock."),
		lockWait: histogram("lock_wait_seconds",
			"Time that requests were queued before the lock was granted, in cluster time."),
		lockHold:          histogram("lock_hold_seconds", "Lock hold duration, in cluster time."),
		duplicateRequests: counter("duplicate_requests_total", "Retried requests that were served from the reply cache."),
		quotaRejections:   counters("quota_refusals_total", "Requests rejected by a quota or limit, by kind.", "kind"),
		auditDropped: counter("audit_dropped_total",
			"Audit records lost to a full queue, a failed write or the rate limit for failed logins."),
		clockJumps: counter("clock_jumps_total",
			"Number of wall-clock jumps of more than a second relative to the monotonic clock, "+
				"for example after a suspend or clock step."),
		tlsExpiry: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: namespace,
			Name:      "tls_certificate_expiry_timestamp_seconds",
			Help: "Earliest expiry in the certificate chain of the node, or of the external NATS servers, " +
				"in Unix seconds; 0 without TLS.",
		}, []string{"kind"}),
		tlsFailures: counters("tls_handshake_failures_total",
			"Failed TLS handshakes with peers, NATS routes, NATS clients, HTTP clients and external NATS servers, "+
				"excluding TCP probes.", "kind"),
	}
	info := prometheus.NewGauge(prometheus.GaugeOpts{
		Namespace:   namespace,
		Name:        "build_info",
		Help:        "Always 1. The labels identify the running binary.",
		ConstLabels: prometheus.Labels{"version": build.Version, "revision": build.Revision, "goversion": build.GoVersion},
	})
	info.Set(1)
	m.nodeRegistry.MustRegister(m.state, info,
		m.proposals, m.heartbeatSendFailures, m.broadcast,
		m.logSync, m.snapshotSave, m.snapshotInstall,
		m.peerRoundTrip, m.peerSent, m.peerReceived, m.peerSendFailures, m.peerRejected, m.peerMessages,
		m.natsReconnects, m.natsSlowConsumers, m.requests, m.httpRequests, m.httpDuration, m.auditDropped,
		m.lockWait, m.lockHold, m.duplicateRequests, m.quotaRejections, m.clockJumps, m.tlsFailures, m.tlsExpiry)
	m.registry.MustRegister(m.nodeRegistry, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	m.fillKnownLabels()
	return m
}

// MustRegister adds collectors to the node's metrics. It panics if a metric already exists.
func (m *Metrics) MustRegister(more ...prometheus.Collector) { m.nodeRegistry.MustRegister(more...) }

// Gatherer returns the registry to scrape.
func (m *Metrics) Gatherer() prometheus.Gatherer { return m.registry }

// Collector returns the node's metrics without those of the Go runtime and the process, for a
// program that has its own registry.
func (m *Metrics) Collector() prometheus.Collector { return m.nodeRegistry }

func histogramOpts(name, help string) prometheus.HistogramOpts {
	return prometheus.HistogramOpts{
		Namespace: namespace, Name: name, Help: help,
		Buckets:                         prometheus.ExponentialBuckets(100e-6, 2, 16),
		NativeHistogramBucketFactor:     1.1,
		NativeHistogramMaxBucketNumber:  160,
		NativeHistogramMinResetDuration: 3600e9,
	}
}

func histogram(name, help string) prometheus.Histogram {
	return prometheus.NewHistogram(histogramOpts(name, help))
}

func histograms(name, help string, labels ...string) *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(histogramOpts(name, help), labels)
}

func counter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help})
}

func counters(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help}, labels)
}
