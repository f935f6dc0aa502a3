package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/audit"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/pkg/client/lease"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// Node is the subset of *node.Node that the service uses.
type Node interface {
	Submit(data []byte, done func(node.Result, error))
	SubmitRead(done func(index uint64, err error))
	Inspect(f func(applied uint64)) bool
	LeadershipContext() context.Context
	Events() (<-chan node.Event, func())
	Status() node.Status
	ClusterTime() (int64, bool)
	ClusterVersion() uint32
	LowestVersion() uint32
	Lease() bool
	TransferLeadership(ctx context.Context, to raft.MemberID) error
}

var _ Node = (*node.Node)(nil)

// Config configures a Service. Node, StateMachine, Conn, Name and ClusterName are required.
type Config struct {
	Node         Node
	StateMachine *StateMachine
	Conn         *nats.Conn // in-process for an embedded server; the service does not close it
	// Connect opens an additional connection to the same server; the service is responsible for
	// closing it. Each request class uses a separate connection, so a flood in one class does not
	// delay the others. The connection may discard a request if shouldDrop returns true for its
	// reply subject. If Connect is nil, all classes share Conn.
	Connect func(purpose string, shouldDrop func(reply []byte) bool) (*nats.Conn, error)

	Name        string // the node's name, <id> in coord.node.v1.<id>
	ClusterName string
	// ExternalNATS is true if Conn is connected to an external NATS server. That server can fail
	// by itself, and other clusters can use it.
	ExternalNATS bool
	YieldFile    string // holds the ID of the cluster to which this one has yielded; optional

	// Default 300 ms; determines the sessions' grace period after a failover.
	ElectionTimeoutMax time.Duration
	Limits             Limits
	Timing             Timing

	// LeaseRead, if set, is node.SubmitLeaseRead. A leader that holds its lease then serves most
	// reads without a heartbeat round.
	LeaseRead func(done func(index uint64, err error)) bool

	// WallClock is the clock used for timestamps. It must be the same clock that the node uses for
	// log entries. It defaults to time.Now.
	WallClock func() time.Time

	Version string       // shown in status and by nats micro
	Logger  hclog.Logger // optional
	// Audit, if set, records the audited requests that this node receives as the leader.
	Audit        *audit.Log
	UserSubjects UserSubjects
	// Observer, if set, receives request metrics.
	Observer Observer
	// SubjectPrefix, including its trailing dot, is prepended to every subject so that several
	// clusters can share an external NATS server. It may be empty.
	SubjectPrefix string
	// Interest reports whether a subject has subscribers. Messages for subjects without subscribers
	// are not encoded. If Interest is nil, as with an external NATS server, all messages are
	// published.
	Interest func(subject string) bool
	// Access is natsserver.Server.Access, or nil with an external NATS server. It requires RequestPeer.
	Access func() *natsserver.Access
	// KeepLocal is natsserver.Server.KeepLocal. If it is nil, as with an external NATS server, a
	// leader that steps down can miss requests that are in flight between NATS servers.
	KeepLocal func(root string) (undo func() error, err error)
	// RequestPeer sends a request to a member without using NATS (node.Request); HandlePeerRequest
	// serves it. A leader that has lost NATS transfers leadership only to a member that reports
	// being reachable over NATS. If RequestPeer is nil, only members that still respond over NATS
	// are considered.
	RequestPeer func(ctx context.Context, to raft.MemberID, body []byte) ([]byte, error)
	// Members changes the cluster's membership, and MemberID maps a member name to its ID. If
	// Members is nil, the member verbs are disabled.
	Members  Members
	MemberID func(name string) raft.MemberID
	// CheckPeerAddress, if set, returns an error that would hide a member running at address.
	CheckPeerAddress func(ctx context.Context, address string) error
	// HasIncoming, if set, reports whether a member has connected to this node.
	HasIncoming func(id raft.MemberID) bool
	// BackupStored, if set, is called on each member when a client confirms a stored backup.
	BackupStored func()
	// SaveSnapshot writes a complete, current snapshot file on the leader and returns the index of
	// its last entry. Unless downgrade is 0, the release with that version must be able to restore the
	// file. Scratch creates the unnamed temporary file that holds the snapshot during the download. If
	// SaveSnapshot is nil, snapshot.save is disabled.
	SaveSnapshot func(ctx context.Context, w io.Writer, downgrade uint32) (index uint64, err error)
	Scratch      func() (*os.File, error)
	// Compact takes a snapshot on this node and compacts its log (node.Compact). If Compact is nil,
	// snapshot.compact is disabled.
	Compact func(ctx context.Context) error
	// Describe, if set, adds status details that are not available to the service, such as
	// addresses and disk statistics.
	Describe func(*coorddv1.NodeStatus)
	// DescribeRestart, if set, adds whether the node could start again. It waits for files until the
	// check has run for limit.
	DescribeRestart func(st *coorddv1.NodeStatus, limit time.Duration)
}

// Limits holds the request limits. Zero fields use the defaults shown in parentheses. The machine
// separately limits names, metadata, owners and TTLs as part of the replicated behavior; the
// service can only tighten those limits.
type Limits struct {
	BodyBytes     int           // per request (256 KiB)
	BatchCommands int           // per batch (1,024)
	TTLDefault    time.Duration // 15 s

	// Maximum requests in flight (32,768). Keepalives have a separate limit of the same size.
	// Further requests are rejected with BUSY.
	Outstanding int
	// ClientOutstanding limits the requests in flight per client (1,024). ClientRate limits each
	// client's requests per second, with a one-second burst; 0 means unlimited. Keepalives are
	// exempt, and a batch counts as one request.
	ClientOutstanding int
	ClientRate        float64

	EntryCommands int // commands per log entry (1,024)
	EntryBytes    int // estimated size of a log entry (256 KiB)
	Entries       int // entries in flight (16)

	// RequestsPerSecond limits the request rate of each namespace, with a one-second burst; 0 means
	// unlimited. Renewals and releases are exempt. Each other command of a batch counts.
	RequestsPerSecond float64
}

// Timing holds the service's intervals and timeouts. Zero fields use the defaults shown in
// parentheses.
type Timing struct {
	KeepaliveWindow time.Duration // keepalives within this window share an entry (100 ms)
	EntryDelay      time.Duration // how long a small entry waits for larger ones in flight (5 ms)
	// Interval between probes through the other members' servers (500 ms).
	ProbeInterval time.Duration
	NATSLost      time.Duration // NATS is considered lost if no probe succeeds for this long (2 s)
	Drain         time.Duration // how long Stop waits for requests in flight (2 s)

	// Maximum relative drift between two clocks, for safe_for (0.16, as in pkg/client).
	ClockDrift float64
	ClockGuard time.Duration // safety margin for safe_for (50 ms)
}

// Observer receives service metrics. Its methods are called concurrently and must return quickly.
type Observer interface {
	natsserver.Observer
	// RequestDone reports a completed request: its verb (see verb.All), its result code, and the
	// time from arrival to response.
	RequestDone(op, code string, took time.Duration)
	// DuplicateRequest reports a request that was served from the reply cache.
	DuplicateRequest()
	// QuotaRefused reports a request that was rejected by a limit: sessions, locks, sequences,
	// pools, marks, payload or rate.
	QuotaRefused(kind string)
}

type noObserver struct{}

func (noObserver) NATSConnected(bool)                        {}
func (noObserver) NATSReconnected()                          {}
func (noObserver) NATSSlowConsumer()                         {}
func (noObserver) RequestDone(string, string, time.Duration) {}
func (noObserver) DuplicateRequest()                         {}
func (noObserver) QuotaRefused(string)                       {}

func orDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}

func (l Limits) withDefaults() Limits {
	orDefault(&l.BodyBytes, verb.MaxRequestBytes)
	orDefault(&l.BatchCommands, verb.MaxBatchCommands)
	orDefault(&l.TTLDefault, 15*time.Second)
	orDefault(&l.Outstanding, 32768)
	orDefault(&l.ClientOutstanding, 1024)
	orDefault(&l.EntryCommands, 1024)
	orDefault(&l.EntryBytes, 256<<10)
	orDefault(&l.Entries, 16)
	return l
}

func (c Config) withDefaults() (Config, error) {
	switch {
	case c.Node == nil:
		return c, errors.New("service: Node is required")
	case c.StateMachine == nil:
		return c, errors.New("service: StateMachine is required")
	case c.Conn == nil:
		return c, errors.New("service: Conn is required")
	case c.ClusterName == "":
		return c, errors.New("service: ClusterName is required")
	case c.Name == "":
		return c, errors.New("service: Name is required")
	case c.Members != nil && c.MemberID == nil:
		return c, errors.New("service: Members requires MemberID")
	case c.SaveSnapshot != nil && c.Scratch == nil:
		return c, errors.New("service: SaveSnapshot requires Scratch")
	}
	if e := handler.CheckName(c.Name); e != nil {
		return c, fmt.Errorf("service: invalid node name %q: %s", c.Name, e.Message)
	}
	orDefault(&c.ElectionTimeoutMax, 300*time.Millisecond)
	c.Limits = c.Limits.withDefaults()
	t := &c.Timing
	orDefault(&t.KeepaliveWindow, 100*time.Millisecond)
	orDefault(&t.EntryDelay, 5*time.Millisecond)
	orDefault(&t.ProbeInterval, 500*time.Millisecond)
	orDefault(&t.NATSLost, 2*time.Second)
	orDefault(&t.Drain, 2*time.Second)
	orDefault(&t.ClockDrift, lease.Drift)
	orDefault(&t.ClockGuard, 50*time.Millisecond)
	if c.WallClock == nil {
		c.WallClock = time.Now
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Observer == nil {
		c.Observer = noObserver{}
	}
	return c, nil
}
