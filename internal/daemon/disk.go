package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/raft/memberfiles"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// freeBytes returns the space for the log in dir, or 0 without inodes.
func freeBytes(dir string) (uint64, error) {
	free, err := memberfiles.FreeBytes(dir, files.UsableBytes)
	if err != nil {
		return 0, fmt.Errorf("failed to get free space of %s: %w", dir, err)
	}
	return free, nil
}

// ProbeWrites is the maximum number of writes that ProbeDisk performs.
const ProbeWrites = badgerlog.ProbeWrites

// ProbeSpace is the free space required to run ProbeDisk on a disk that a node may be using: the
// node's reserve, plus room for the writes of both.
const ProbeSpace = 3 * reserveBytes

// ProbeDisk measures the latency of log writes in dir. See [badgerlog.Probe].
func ProbeDisk(ctx context.Context, dir string, limit time.Duration, took func(time.Duration)) error {
	return badgerlog.Probe(ctx, dir, limit, took)
}
