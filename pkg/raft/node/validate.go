package node

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

const (
	// minTimeout is below any network round trip plus a disk write. A lower value usually lacks its
	// unit.
	minTimeout = time.Millisecond
	// maxTimeout prevents an overflow in deadlines, which are multiples of a timeout.
	maxTimeout = 365 * 24 * time.Hour
	// minHeartbeatPeriod prevents a leader from doing nothing but send heartbeats.
	minHeartbeatPeriod = 100 * time.Microsecond
)

// invalidField returns the error for a field of Config that violates a rule.
func invalidField(field string, value any, rule string, args ...any) error {
	return fmt.Errorf("node: invalid Config.%s %v: %s", field, value, fmt.Sprintf(rule, args...))
}

// validateRequired checks the fields that the defaults and the other checks depend on.
func (c *Config) validateRequired() error {
	switch {
	case c.ID == 0:
		return errors.New("node: Config.ID is required: the member ID must not be 0")
	case c.Log == nil || isNilPointer(c.Log):
		return errors.New("node: Config.Log is required")
	case c.StateMachine == nil:
		return errors.New("node: Config.StateMachine is required")
	case isNilPointer(c.Snapshots):
		return errors.New("node: Config.Snapshots holds a nil pointer: set a store, or omit the field")
	case isNilPointer(c.Transport):
		return errors.New("node: Config.Transport holds a nil pointer: set a transport, or omit the field")
	}
	return nil
}

func isNilPointer(dependency any) bool {
	v := reflect.ValueOf(dependency)
	return v.Kind() == reflect.Pointer && v.IsNil()
}

func (c *Config) validateTiming() error {
	hasPeers := c.Transport != nil
	heartbeat := time.Duration(float64(c.ElectionTimeoutMin) * c.HeartbeatThreshold)
	switch {
	case c.ElectionTimeoutMin < 0, c.ElectionTimeoutMin > maxTimeout, hasPeers && c.ElectionTimeoutMin < minTimeout:
		return invalidField("ElectionTimeoutMin", c.ElectionTimeoutMin, "must be between %v and %v", minTimeout, maxTimeout)
	case c.ElectionTimeoutMax <= c.ElectionTimeoutMin, c.ElectionTimeoutMax > 2*maxTimeout:
		return invalidField("ElectionTimeoutMax", c.ElectionTimeoutMax,
			"must be above ElectionTimeoutMin (%v) and at most %v", c.ElectionTimeoutMin, 2*maxTimeout)
	case math.IsNaN(c.HeartbeatThreshold), c.HeartbeatThreshold < 0, c.HeartbeatThreshold >= 1:
		return invalidField("HeartbeatThreshold", c.HeartbeatThreshold, "must be between 0 and 1")
	case hasPeers && heartbeat < minHeartbeatPeriod:
		return invalidField("HeartbeatThreshold", c.HeartbeatThreshold,
			"the heartbeat period is %v, but must be at least %v", heartbeat, minHeartbeatPeriod)
	case math.IsNaN(c.DriftBound), c.DriftBound < 1:
		return invalidField("DriftBound", c.DriftBound, "must be at least 1")
	case c.AppendStallLimit < 0, hasPeers && c.AppendStallLimit < minTimeout:
		return invalidField("AppendStallLimit", c.AppendStallLimit, "must be at least %v", minTimeout)
	}
	return nil
}

func (c *Config) validateMembers() error {
	listed := slices.ContainsFunc(c.Members, func(m raft.Member) bool { return m.ID == c.ID })
	otherVoters := slices.ContainsFunc(c.Members, func(m raft.Member) bool { return m.ID != c.ID && !m.Learner })
	switch {
	case len(c.Members) > 0 && c.joins() && !listed:
		return errors.New("node: Config.Members and join addresses (Config.Join, Config.Discover, " +
			"Config.ConfigurationStore) are mutually exclusive unless Config.Members includes Config.ID")
	case c.WarmupRounds < 0:
		return invalidField("WarmupRounds", c.WarmupRounds, "must not be negative")
	case c.Log.State().Last > 0: // the log determines the members
		return nil
	case c.Transport == nil && otherVoters:
		return errors.New("node: Config.Transport is required, because Config.Members lists a voter other than Config.ID")
	case c.Transport == nil && c.joins() && !listed:
		return errors.New("node: Config.Transport is required with Config.Join, Config.Discover or " +
			"Config.ConfigurationStore")
	}
	// The first leader appends the member list regardless of Limits.MaxMessageBytes.
	first := raft.Entry{Data: raft.Configuration{Members: c.Members}.Encode()}
	if limit, source := c.entryCapacity(); first.Size() > limit {
		return fmt.Errorf("node: Config.Members needs an entry of %d bytes, but %s allows %d", first.Size(), source, limit)
	}
	return nil
}

func (c *Config) validateCompaction() error {
	if int(c.Compaction) >= len(compactionNames) {
		return invalidField("Compaction", c.Compaction, "unknown compaction mode")
	}
	policy := c.CompactionPolicy
	if p, ok := policy.(*LogSize); ok {
		if p == nil {
			return errors.New("node: Config.CompactionPolicy holds a nil pointer: set a policy, or omit the field")
		}
		policy = *p
	}
	if p, ok := policy.(LogSize); ok && p.Bytes < 0 {
		return invalidField("CompactionPolicy", p, "LogSize.Bytes must not be negative")
	}
	return nil
}
