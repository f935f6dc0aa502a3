package node

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport"
)

// Config holds the settings and dependencies of a node. ID, Log and StateMachine are required.
type Config struct {
	ID   raft.MemberID
	Name string
	// Members is the static member list used for bootstrap. It is ignored once the log contains a
	// configuration.
	Members []raft.Member
	// Standby prevents this member from campaigning. The node announces the flag to the leader,
	// which records it in the configuration. Once the flag is recorded, the configuration takes
	// precedence until the next restart.
	Standby bool
	// Join lists member addresses of a running cluster. A node with an empty log and no static
	// members announces itself to these addresses until the cluster admits it.
	//
	// With static members, which must include this node, the node first probes all addresses. It
	// joins if the cluster exists at any of them. It bootstraps only if every address has no DNS
	// record, refuses the connection, or belongs to a node outside the cluster. After any other
	// result, such as a timeout, the node waits and reports the reason in Status.Joining.
	//
	// If the log is not empty, membership is read from the log. While no leader is known, the node
	// also tries the addresses in Members and Join. The only member of a cluster keeps probing those
	// addresses for another cluster; see [ErrOtherCluster].
	Join []string
	// Discover returns more join addresses, for example from DNS or a service registry. The node
	// calls it before every join attempt, once after a restart, and periodically while the node has
	// no leader or no peer. The node tries the addresses in order, after those in Join, even if
	// Discover also returns an error. An error or an empty result is logged and retried. An error
	// also postpones the bootstrap, unless it wraps a *net.DNSError with IsNotFound set. Discover may
	// be called concurrently, and must return when its context ends.
	Discover func(ctx context.Context) ([]string, error)
	// ConfigurationStore, if set, receives a copy of the committed configuration, and is another
	// source of join addresses.
	ConfigurationStore ConfigurationStore
	// Address is this member's advertised peer address. Version is the highest command version that
	// it supports, and Metadata is arbitrary data about the member. The node updates its record in
	// the cluster configuration if these values differ from the record. An empty address, version 0
	// and nil metadata leave the record unchanged.
	Address  string
	Version  uint32
	Metadata map[string]string

	// WallClock supplies the informational Wall timestamp for entries that this member appends as
	// leader. The lease is dropped if this clock jumps, for example after a clock adjustment or a
	// system suspend. The default is time.Now.
	WallClock func() time.Time

	Log storage.Log
	// If nil, snapshots are kept in memory for a storage.Memory log, and are disabled for other
	// logs.
	Snapshots    storage.Snapshots
	Transport    transport.Transport // nil for a member without peers
	StateMachine StateMachine

	ElectionTimeoutMin time.Duration // default 150 ms
	ElectionTimeoutMax time.Duration // default 2 × min
	HeartbeatThreshold float64       // heartbeat period = min × threshold; default 0.5
	CheckQuorum        bool          // step down after an election timeout without a quorum
	DriftBound         float64       // maximum ratio of clock rates; default raft.DefaultDriftBound
	WarmupRounds       int           // catch-up rounds before a promotion fails; default 10

	// ClusterHash is a hash of the cluster name and the sorted static members. NameHash is a hash
	// of the name alone (transport.NameHash). Both are used in the handshake.
	ClusterHash [16]byte
	NameHash    [16]byte

	Compaction       CompactionMode
	CompactionPolicy CompactionPolicy // default LogSize with 64 MiB and 500,000 entries

	// FailureDetector creates the failure detector that the leader uses for each peer. The leader
	// removes a member when its detector reports a failure. If FailureDetector is nil, members are
	// never removed automatically. See package failure.
	FailureDetector FailureDetectorFactory

	// OnStart is called before the node sends or receives any message, so an Events subscription
	// created in it sees every event. It may modify this member's metadata. OnStop is called after
	// the node has finished all work, before subscriptions are closed.
	OnStart func(n *Node, metadata map[string]string)
	OnStop  func(n *Node)
	// OnVersion is called whenever the highest allowed command version changes. It runs on the
	// node's loop and must not block.
	OnVersion func(version uint32)
	// OnRequest handles messages sent with Request; if it is nil, such requests are rejected.
	// OnNotify handles messages sent with Notify. Both run on separate goroutines and may block
	// until their context is canceled or the node stops. The node logs a panic in either handler and
	// keeps running. A panic in any other hook or dependency stops the node.
	OnRequest func(ctx context.Context, from raft.MemberID, body []byte) ([]byte, error)
	OnNotify  func(from raft.MemberID, body []byte)

	Logger   hclog.Logger // optional
	Observer Observer     // optional

	// AppendStallLimit is how long an append may be in flight before the disk is considered
	// stalled. The default is 4 × ElectionTimeoutMax.
	AppendStallLimit time.Duration
	Limits           Limits
}

// joins reports whether the node has a source of join addresses.
func (c *Config) joins() bool {
	return len(c.Join) > 0 || c.Discover != nil || c.ConfigurationStore != nil
}

// withDefaults replaces zero values with defaults and validates the result.
func (c Config) withDefaults() (Config, error) {
	if err := c.validateRequired(); err != nil {
		return c, err
	}
	c.ElectionTimeoutMin = cmp.Or(c.ElectionTimeoutMin, 150*time.Millisecond)
	c.ElectionTimeoutMax = cmp.Or(c.ElectionTimeoutMax, 2*c.ElectionTimeoutMin)
	c.HeartbeatThreshold = cmp.Or(c.HeartbeatThreshold, 0.5)
	c.DriftBound = cmp.Or(c.DriftBound, raft.DefaultDriftBound)
	c.AppendStallLimit = min(cmp.Or(c.AppendStallLimit, 4*c.ElectionTimeoutMax), maxTimeout)
	c.WarmupRounds = cmp.Or(c.WarmupRounds, raft.DefaultWarmupRounds)
	if c.WallClock == nil {
		c.WallClock = time.Now
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Observer == nil {
		c.Observer = NoObserver{}
	}
	if _, ok := c.Log.(*storage.Memory); ok && c.Snapshots == nil {
		c.Snapshots = snapstore.NewMemory()
	}
	if err := c.completeIncremental(); err != nil {
		return c, err
	}
	if c.CompactionPolicy == nil {
		c.CompactionPolicy = LogSize{}
	}
	c.Limits.withDefaults()
	err := errors.Join(c.validateTiming(), c.validateMembers(), c.validateCompaction(), c.validateLimits())
	if err != nil {
		return c, err
	}
	c.fitEntryLimit()
	return c, nil
}
