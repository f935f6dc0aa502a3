package node

import (
	"cmp"
	"fmt"
	"math"

	"github.com/coordd/coordd/pkg/raft"
)

// Limits holds the resource limits of a node. Zero fields use the defaults, which are shown in
// parentheses.
type Limits struct {
	Proposals     int // proposals queued for the loop (65,536)
	ProposalBytes int // total size of the queued proposals (16 MiB)
	Reads         int // pending reads (65,536)
	Inspects      int // pending Inspect calls (4,096)

	// A single member can use at most half of Messages and half of MessageBytes.
	// Queued incoming messages; applies separately to control and bulk messages (4,096).
	Messages     int
	MessageBytes int // total size of the entries in queued bulk messages (16 MiB)

	AppendBytes int // size of the entries that the appender merges into one write (1 MiB)
	TailBytes   int // size of the log tail that is loaded at startup (4 MiB)

	// SnapshotBytesPerSecond limits the combined rate of all outgoing snapshot transfers (64 MiB).
	SnapshotBytesPerSecond int
	// TrailingEntries and TrailingBytes limit the log tail that compaction retains for slightly
	// lagging followers (10,000 and 16 MiB). The tighter limit applies. A negative value retains no
	// tail.
	TrailingEntries, TrailingBytes int
	// CatchUpEntries and CatchUpBytes limit the entries retained for followers that are receiving a
	// snapshot or catching up, so that they do not need another snapshot (1,000,000 and 256 MiB). A
	// negative value retains only the trailing entries.
	CatchUpEntries, CatchUpBytes int

	// The remaining limits are passed to the core; see raft.Config. Start lowers MaxMessageBytes to
	// the largest entry that the log and the transport accept.
	MaxInflightBytes    int
	MaxMessageBytes     int
	MaxUncommittedBytes int
	MaxApplyBytes       int
	MaxTailBytes        int
}

// maxLimit replaces larger limits, so that sums of limits do not overflow.
const maxLimit = math.MaxInt / 4

func (l *Limits) withDefaults() {
	for _, bound := range []struct {
		value *int
		def   int
	}{
		{&l.Proposals, 65536}, {&l.ProposalBytes, 16 << 20}, {&l.Reads, 65536}, {&l.Inspects, 4096},
		{&l.Messages, 4096}, {&l.MessageBytes, 16 << 20}, {&l.AppendBytes, 1 << 20}, {&l.TailBytes, 4 << 20},
		{&l.SnapshotBytesPerSecond, 64 << 20}, {&l.TrailingEntries, 10_000}, {&l.TrailingBytes, 16 << 20},
		{&l.CatchUpEntries, 1_000_000}, {&l.CatchUpBytes, 256 << 20},
		{&l.MaxInflightBytes, raft.DefaultMaxInflightBytes}, {&l.MaxMessageBytes, raft.DefaultMaxMessageBytes},
		{&l.MaxUncommittedBytes, raft.DefaultMaxUncommittedBytes}, {&l.MaxApplyBytes, raft.DefaultMaxApplyBytes},
		{&l.MaxTailBytes, raft.DefaultMaxTailBytes},
	} {
		*bound.value = min(cmp.Or(*bound.value, bound.def), maxLimit)
	}
	l.TailBytes = max(l.TailBytes, 1) // the core needs the last entry
}

// validateLimits rejects the limits under which a node cannot make progress.
func (c *Config) validateLimits() error {
	l := &c.Limits
	smallestEntry := new(raft.Entry).Size() + 1
	for _, bound := range []struct {
		field        string
		value, least int
	}{
		{"Proposals", l.Proposals, 1},
		{"Reads", l.Reads, 1},
		{"Inspects", l.Inspects, 1},
		{"Messages", l.Messages, 1},
		{"MessageBytes", l.MessageBytes, 1},
		{"MaxInflightBytes", l.MaxInflightBytes, 1},
		{"MaxMessageBytes", l.MaxMessageBytes, smallestEntry},
		{"MaxUncommittedBytes", l.MaxUncommittedBytes, smallestEntry},
		{"MaxApplyBytes", l.MaxApplyBytes, 1},
		{"MaxTailBytes", l.MaxTailBytes, 1},
	} {
		if bound.value < bound.least {
			return invalidField("Limits."+bound.field, bound.value, "must be at least %d, or 0 for the default", bound.least)
		}
	}
	if limit, source := c.entryCapacity(); limit < smallestEntry {
		return fmt.Errorf("node: %s is too small for any entry", source)
	}
	return nil
}

// entryCapacity returns the largest raft.Entry.Size that both the log and the transport accept, and
// the setting that determines the size.
func (c *Config) entryCapacity() (limit int, source string) {
	limit = maxLimit
	if bytes := c.Log.State().MaxEntryBytes; bytes > 0 {
		limit = bytes
		source = "the entry limit of Config.Log (MemTableBytes in badgerlog)"
	}
	if t, ok := c.Transport.(interface{ MaxAppendBytes() int }); ok && t.MaxAppendBytes() < limit {
		limit = t.MaxAppendBytes()
		source = "the frame limit of Config.Transport (MaxFrameBytes)"
	}
	return limit, source
}

// fitEntryLimit makes the leader reject an entry that would stop every member's log, or that could
// never be sent. Start does not fail instead, because such a configuration works with small entries.
func (c *Config) fitEntryLimit() {
	if limit, source := c.entryCapacity(); limit < c.Limits.MaxMessageBytes {
		c.Logger.Warn("lowering Config.Limits.MaxMessageBytes to "+source, "from", c.Limits.MaxMessageBytes, "to", limit)
		c.Limits.MaxMessageBytes = limit
	}
}
