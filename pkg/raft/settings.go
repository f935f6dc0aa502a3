package raft

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Config holds the settings of a Core. Zero values are replaced with the documented defaults.
type Config struct {
	ID MemberID
	// Members is the static member list used for bootstrap. It is ignored once the log contains a
	// configuration. An uninitialized node without Members waits to receive a configuration from a
	// leader.
	Members []Member
	// HoldBootstrap postpones the bootstrap until the caller allows it with Core.HoldBootstrap.
	HoldBootstrap bool
	// ElectionTimeoutMin and ElectionTimeoutMax bound the randomized election timeout. The defaults
	// are 150 ms and 300 ms. ElectionTimeoutMin is also the sticky window: after each message from
	// a leader, this member promises not to take part in an election for that long.
	ElectionTimeoutMin, ElectionTimeoutMax time.Duration
	// HeartbeatThreshold is the heartbeat period as a fraction of ElectionTimeoutMin. The default
	// is 0.5.
	HeartbeatThreshold float64
	// CheckQuorum makes a leader step down if it has had no contact with a quorum for
	// ElectionTimeoutMax, or if its entries do not reach a quorum.
	CheckQuorum bool
	// Standby prevents this member from campaigning, regardless of the configuration.
	Standby bool
	// WarmupRounds is the maximum number of catch-up rounds for a learner that is marked for
	// promotion. The default is 10.
	WarmupRounds int
	// DriftBound is the maximum ratio between two members' clock rates that the lease tolerates.
	// The default of 1.2 covers two clocks that chrony slews in opposite directions by 1/12 each.
	DriftBound float64

	MaxInflightBytes    int // unacknowledged bytes per peer; default 1 MiB
	MaxMessageBytes     int // entry bytes per append, and maximum entry size; default 256 KiB
	MaxUncommittedBytes int // uncommitted bytes on the leader before ErrBusy; default 16 MiB
	MaxApplyBytes       int // bytes awaiting ApplyDone before ErrBusy; default 16 MiB
	// MaxTailBytes limits the entries cached in memory. Uncommitted and unapplied entries are never
	// evicted. The default is 16 MiB. Only a leader with a lagging peer uses the full amount;
	// otherwise a member keeps a sixteenth, or 1 MiB if that is more and within the limit.
	MaxTailBytes int

	// Rand returns a uniformly distributed number in [0, n). It is the core's only source of
	// randomness.
	Rand func(n uint64) uint64
	// NewClusterID becomes the cluster ID if this member is elected as the first leader.
	NewClusterID ClusterID
	// Incarnation identifies this member's data directory.
	Incarnation Incarnation
}

// Restored is the state loaded from storage at startup.
type Restored struct {
	HardState HardState
	// Snapshot is the latest snapshot that is contiguous with the log or overlaps it, or nil. The
	// state machine must already contain its data, or be about to restore it.
	Snapshot *SnapshotMeta
	// Base is the position before the first log entry. It is zero if the log has never been
	// compacted. Base.Last ≤ Snapshot.Index ≤ Last.
	Base Mark
	// First, Last and LastTerm describe the log. If the log is empty, Last equals Base.Last.
	First, Last, LastTerm uint64
	// Runs lists the terms of all entries from First to Last.
	Runs []TermRun
	// Tail holds any number of contiguous entries that end at Last. Unless the log is empty, it
	// must include the last entry, because cluster time continues from that entry.
	Tail []Entry
	// Config is the last EntryConfig in the log, and ConfigPrev is the one before it. Either may be
	// nil.
	Config, ConfigPrev *Entry
	// Recovering is set if the log has lost acknowledged entries. It is the position that the log
	// must reach to end recovery.
	Recovering *Mark
	// Applied is the last index that the state machine has applied. The core raises it to the
	// snapshot index if it is lower.
	Applied uint64
}

// Default values for Config.
const (
	// DefaultElectionTimeoutMin is the default for Config.ElectionTimeoutMin.
	DefaultElectionTimeoutMin = 150 * time.Millisecond
	// DefaultElectionTimeoutMax is the default for Config.ElectionTimeoutMax, unless twice
	// ElectionTimeoutMin is larger.
	DefaultElectionTimeoutMax = 300 * time.Millisecond
	// DefaultHeartbeatThreshold is the default for Config.HeartbeatThreshold.
	DefaultHeartbeatThreshold = 0.5
	// DefaultDriftBound is the default for Config.DriftBound.
	DefaultDriftBound = 1.2
	// DefaultWarmupRounds is the default for Config.WarmupRounds.
	DefaultWarmupRounds = 10
	// DefaultMaxInflightBytes is the default for Config.MaxInflightBytes.
	DefaultMaxInflightBytes = 1 << 20
	// DefaultMaxMessageBytes is the default for Config.MaxMessageBytes.
	DefaultMaxMessageBytes = 256 << 10
	// DefaultMaxUncommittedBytes is the default for Config.MaxUncommittedBytes.
	DefaultMaxUncommittedBytes = 16 << 20
	// DefaultMaxApplyBytes is the default for Config.MaxApplyBytes.
	DefaultMaxApplyBytes = 16 << 20
	// DefaultMaxTailBytes is the default for Config.MaxTailBytes.
	DefaultMaxTailBytes = 16 << 20
)

// withDefaults replaces zero values with defaults and validates the result.
func (c Config) withDefaults() (Config, error) {
	if c.ElectionTimeoutMin == 0 {
		c.ElectionTimeoutMin = DefaultElectionTimeoutMin
	}
	if c.ElectionTimeoutMax == 0 {
		c.ElectionTimeoutMax = max(DefaultElectionTimeoutMax, 2*c.ElectionTimeoutMin)
	}
	if c.HeartbeatThreshold == 0 {
		c.HeartbeatThreshold = DefaultHeartbeatThreshold
	}
	if c.DriftBound == 0 {
		c.DriftBound = DefaultDriftBound
	}
	if c.WarmupRounds == 0 {
		c.WarmupRounds = DefaultWarmupRounds
	}
	for _, bound := range []struct {
		field string
		value *int
		def   int
	}{
		{"MaxInflightBytes", &c.MaxInflightBytes, DefaultMaxInflightBytes},
		{"MaxMessageBytes", &c.MaxMessageBytes, DefaultMaxMessageBytes},
		{"MaxUncommittedBytes", &c.MaxUncommittedBytes, DefaultMaxUncommittedBytes},
		{"MaxApplyBytes", &c.MaxApplyBytes, DefaultMaxApplyBytes},
		{"MaxTailBytes", &c.MaxTailBytes, DefaultMaxTailBytes},
	} {
		if *bound.value < 0 {
			return c, fmt.Errorf("raft: invalid settings: %s %d must not be negative", bound.field, *bound.value)
		}
		if *bound.value == 0 {
			*bound.value = bound.def
		}
	}
	switch {
	case c.ID == 0:
		return c, fmt.Errorf("raft: invalid settings: member ID is required")
	case c.Rand == nil:
		return c, fmt.Errorf("raft: invalid settings: Rand is required")
	case c.ElectionTimeoutMin < 0 || c.ElectionTimeoutMax <= c.ElectionTimeoutMin:
		return c, fmt.Errorf("raft: invalid settings: election timeout range %v to %v: "+
			"ElectionTimeoutMin must be positive and less than ElectionTimeoutMax", c.ElectionTimeoutMin, c.ElectionTimeoutMax)
	case math.IsNaN(c.HeartbeatThreshold) || c.HeartbeatThreshold < 0 || c.HeartbeatThreshold >= 1:
		return c, fmt.Errorf("raft: invalid settings: HeartbeatThreshold %v must be between 0 and 1", c.HeartbeatThreshold)
	case c.WarmupRounds < 0:
		return c, fmt.Errorf("raft: invalid settings: WarmupRounds %d must not be negative", c.WarmupRounds)
	case math.IsNaN(c.DriftBound) || c.DriftBound < 1:
		return c, fmt.Errorf("raft: invalid settings: DriftBound %v must be at least 1", c.DriftBound)
	}
	if len(c.Members) > 0 {
		c.Members = slices.Clone(c.Members)
		slices.SortFunc(c.Members, byID)
		if err := (Configuration{Members: c.Members}).valid(); err != nil {
			return c, fmt.Errorf("raft: invalid settings: Members: %w", err)
		}
	}
	return c, nil
}

// heartbeatPeriod returns the interval between heartbeat rounds.
func (c *Config) heartbeatPeriod() time.Duration {
	return max(time.Duration(float64(c.ElectionTimeoutMin)*c.HeartbeatThreshold), 1)
}
