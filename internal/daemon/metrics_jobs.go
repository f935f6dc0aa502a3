package daemon

import (
	"context"

	"github.com/coordd/coordd/internal/daemon/gauges"
	"github.com/coordd/coordd/pkg/metrics"
)

// maxNamedJobs limits the jobs that get series of their own with --metrics-names.
const maxNamedJobs = 100

// jobs returns the job gauges, or nil unless this node is the leader. If the applier is too busy,
// jobs returns the previous values, because absent series would reset a pending alert.
func (s *stateSource) jobs(leading bool) *metrics.Jobs {
	if !leading {
		s.lastJobs.Store(nil)
		return nil
	}
	names := 0
	if s.daemon.cfg.MetricsNames {
		names = maxNamedJobs
	}
	ctx, cancel := context.WithTimeout(context.Background(), inspectTimeout)
	defer cancel()
	counts, err := s.daemon.svc.JobCounts(ctx, names)
	if err != nil {
		s.daemon.log.Debug("failed to count jobs for a scrape", "error", err)
		return s.lastJobs.Load()
	}
	jobs := gauges.Jobs(&counts)
	s.lastJobs.Store(jobs)
	return jobs
}
