package config

import (
	"maps"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft/node"
)

// MaxMetadataBytes limits the total size of a member's metadata keys and values.
const MaxMetadataBytes = 4 << 10

// DefaultCompactionBytes and DefaultCompactionEntries are the default compaction thresholds.
const (
	DefaultCompactionBytes   = 64 << 20
	DefaultCompactionEntries = 500_000
)

// completeCluster fills in and validates the membership settings.
func (c *Config) completeCluster() error {
	orDefault(&c.WarmupRounds, 10)
	orDefault(&c.FailureDetector, "off")
	orDefault(&c.PhiThreshold, 16)
	orDefault(&c.Compaction, "background")
	orDefault(&c.CompactionBytes, DefaultCompactionBytes)
	orDefault(&c.CompactionEntries, DefaultCompactionEntries)
	orDefault(&c.JournalMemory, 10<<20)
	orDefault(&c.JournalExpiry, 10*time.Second)
	switch {
	case c.WarmupRounds < 1 || c.WarmupRounds > 1000:
		return Errorf("warmup-rounds", "invalid value %d: must be between 1 and 1000", c.WarmupRounds)
	case c.FailureDetector != "off" && c.FailureDetector != "phi":
		return Errorf("failure-detector", "invalid value %q: must be off or phi", c.FailureDetector)
	case c.CompactionBytes < 0:
		return Errorf("compaction-bytes", "invalid value %d: must be positive", c.CompactionBytes)
	case c.CompactionEntries < 0:
		return Errorf("compaction-entries", "invalid value %d: must be positive", c.CompactionEntries)
	case c.JournalMemory < 64<<10 || c.JournalMemory > 1<<30:
		return Errorf("journal-memory", "invalid size of %d bytes: must be between 64KiB and 1GiB", c.JournalMemory)
	case c.JournalExpiry < 100*time.Millisecond || c.JournalExpiry > time.Hour:
		return Errorf("journal-expiry", "invalid value %v: must be between 100ms and 1h", c.JournalExpiry)
	}
	if err := c.completeJoin(); err != nil {
		return err
	}
	if _, err := CompactionMode(c.Compaction); err != nil {
		return err
	}
	if err := checkPhi(c.PhiThreshold); err != nil {
		return err
	}
	return checkMetadata(c.Metadata)
}

func checkPhi(threshold float64) error {
	if !(threshold >= 1 && threshold <= 300) {
		return Errorf("phi-threshold", "invalid value %v: must be between 1 and 300", threshold)
	}
	return nil
}

func checkMetadata(md map[string]string) error {
	n := 0
	for _, k := range slices.Sorted(maps.Keys(md)) {
		if k == "" {
			return Errorf("metadata", "keys must not be empty")
		}
		n += len(k) + len(md[k])
	}
	if n > MaxMetadataBytes {
		return Errorf("metadata", "keys and values total %d bytes; the limit is %d", n, MaxMetadataBytes)
	}
	return nil
}

// CompactionMode parses the value of --compaction.
func CompactionMode(name string) (node.CompactionMode, error) {
	for _, m := range []node.CompactionMode{
		node.CompactionBackground, node.CompactionForeground, node.CompactionSequential,
	} {
		if m.String() == name {
			return m, nil
		}
	}
	return 0, Errorf("compaction", "invalid value %q: must be one of background, foreground, sequential", name)
}
