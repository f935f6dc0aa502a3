package peers

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"
	"golang.org/x/sync/singleflight"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/raft/statehash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/transport"
)

// Node is the subset of *node.Node that a Monitor uses.
type Node interface {
	Status() node.Status
	ClusterTime() (int64, bool)
	ClusterVersion() uint32
}

// Config configures a Monitor. The fields without a comment are those of service.Config.
type Config struct {
	Node                             Node
	Name, ClusterName, SubjectPrefix string
	ExternalNATS                     bool
	YieldFile                        string
	ProbeInterval, NATSLost          time.Duration
	RequestPeer                      func(ctx context.Context, to raft.MemberID, body []byte) ([]byte, error)
	Logger                           hclog.Logger

	// Conns lists all connections, including Conn, which carries the responses to clients, and
	// InternalConn, which carries the probes.
	Conns              []*Conn
	Conn, InternalConn *Conn

	// These functions supply what this node reports to the other members.
	Serving       func() bool
	Status        func() *coorddv1.NodeStatus
	Members       func(*node.Status) []*coorddv1.Member
	Hashes        func() statehash.History
	ReportCommits func(now time.Time) []string // returns the values of commitHeader

	RecordCommits     func(now time.Time, values []string) // receives the values of another member
	ValidReplySubject func(reply string) bool
	AfterProbes       func()                // runs after each periodic round of probes
	OnMute            func()                // ends this node's leadership, if it has one
	AwaitHandover     func(context.Context) // returns when no leadership transfer is in progress
}

// Monitor holds what this node knows about the other members and about its own use of NATS. Its
// methods are safe for concurrent use.
type Monitor struct {
	Link Link

	cfg     Config
	ctx     context.Context
	started time.Time
	cluster atomic.Pointer[string]

	probeState
	foreign    foreignDetector
	linkProbes linkProbes
	surveys    singleflight.Group // concurrent calls of Health share one survey
	lastSurvey atomic.Pointer[surveyResult]
	proxyQueue chan *nats.Msg
	comparison atomic.Pointer[statehash.Comparison] // the latest result of CompareReplicas
	records    atomic.Pointer[statehash.Records]
}

// New returns a Monitor that works until ctx ends.
func New(ctx context.Context, cfg Config) (*Monitor, error) {
	yieldedTo, err := os.ReadFile(cfg.YieldFile)
	if err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("service: %w", err)
	}
	if cfg.RequestPeer == nil { // as if every member ran release 0.1.0
		cfg.RequestPeer = func(context.Context, raft.MemberID, []byte) ([]byte, error) {
			return nil, &transport.RemoteError{Text: "peer requests are disabled"}
		}
	}
	m := &Monitor{
		Link:       Link{conns: cfg.Conns, denied: make(map[string]time.Time)},
		cfg:        cfg,
		ctx:        ctx,
		started:    time.Now(),
		probeState: newProbeState(cfg.InternalConn.Load().NewInbox()),
		linkProbes: linkProbes{pending: make(map[string]*linkProbe)},
		proxyQueue: make(chan *nats.Msg, proxyQueueSize),
	}
	m.foreign = foreignDetector{m: m, inbox: cfg.Conn.Load().NewInbox(), yieldedTo: string(yieldedTo)}
	m.Link.muted.Store(cfg.ExternalNATS)
	m.comparison.Store(new(statehash.Comparison))
	m.records.Store(new(statehash.Records))
	for _, c := range slices.Compact(slices.Clone(cfg.Conns)) {
		m.watchErrors(c.Load())
	}
	return m, nil
}

// NodeSubscriptions returns the subscriptions that every node holds: the Monitor's own, and served.
func (m *Monitor) NodeSubscriptions(served []*Subscription) []*Subscription {
	subs := slices.Concat(m.foreign.subscriptions(), []*Subscription{
		m.On(m.inbox+".*", m.receiveProbeResponse),
		m.On(m.probeSubject(m.cfg.Name), m.respondToProbe),
	}, served)
	for _, subject := range requiredSubjects {
		subs = append(subs, m.On(m.addPrefix(subject), func(*nats.Msg) {}))
	}
	return subs
}

// On returns a subscription on the internal connection.
func (m *Monitor) On(subject string, handle nats.MsgHandler) *Subscription {
	return &Subscription{Conn: m.cfg.InternalConn, Subject: subject, Handle: handle}
}

// StartProbes starts the Monitor's goroutines in wg. The caller first adds NodeSubscriptions to
// Link.
func (m *Monitor) StartProbes(wg *sync.WaitGroup) {
	wg.Go(m.runProbes)
	wg.Go((&natsRecovery{m: m}).run)
	wg.Go(m.runStatusProxy)
	if m.cfg.ExternalNATS {
		wg.Go(m.foreign.run)
	}
}

// LeaderContact returns the time since this node last heard from a leader. If the node has had no
// leader, ok is false, and age is the time since its start.
func (m *Monitor) LeaderContact() (age time.Duration, ok bool) {
	st := m.cfg.Node.Status()
	m.mu.Lock()
	defer m.mu.Unlock()
	if st.Leader != 0 {
		m.leaderSeen = time.Now().Add(-st.LeaderContact)
		return st.LeaderContact, true
	}
	return time.Since(cmp.Or(m.leaderSeen, m.started)), !m.leaderSeen.IsZero()
}

// HasLeader reports whether this node knows a leader.
func (m *Monitor) HasLeader() bool { return m.cfg.Node.Status().Leader != 0 }

// Cluster returns the cluster's ID in hexadecimal, or "" while it is unknown.
func (m *Monitor) Cluster() string {
	if id := m.cluster.Load(); id != nil {
		return *id
	}
	id := m.cfg.Node.Status().ClusterID
	if id == (raft.ClusterID{}) {
		return ""
	}
	text := id.String()
	m.cluster.Store(&text)
	return text
}

// Conn returns the node's current connection to NATS.
func (m *Monitor) Conn() *nats.Conn { return m.cfg.Conn.Load() }

// EffectiveConfig returns the configuration that Raft counts quorums in. It may be uncommitted, so
// it never confirms a change.
func EffectiveConfig(st *node.Status) *raft.Configuration {
	if st.Proposed != nil {
		return st.Proposed
	}
	return &st.Active
}

// MemberNames returns the sorted names of the members.
func MemberNames(c *raft.Configuration) (names []string) {
	for i := range c.Members {
		names = append(names, c.Members[i].Name)
	}
	slices.Sort(names)
	return names
}

func (m *Monitor) addPrefix(subject string) string { return m.cfg.SubjectPrefix + subject }

// Sleep waits for d or until ctx ends, and reports whether ctx is still active.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
