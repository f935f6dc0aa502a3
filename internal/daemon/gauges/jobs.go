package gauges

import (
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/metrics"
)

// Jobs returns the gauges of the jobs.
func Jobs(counts *machine.JobCounts) *metrics.Jobs {
	jobs := &metrics.Jobs{
		OK:         counts.ByState[machine.JobOK],
		Running:    counts.ByState[machine.JobRunning],
		Failed:     counts.ByState[machine.JobFailed],
		Overdue:    counts.ByState[machine.JobOverdue],
		Failing:    counts.Failing,
		MissedRuns: counts.MissedRuns,
		FailedRuns: counts.FailedRuns,
	}
	for _, job := range counts.Unhealthy {
		jobs.Named = append(jobs.Named, metrics.NamedJob{
			Namespace:           job.Namespace,
			Name:                job.Name,
			ConsecutiveFailures: job.Failures,
			Overdue:             job.State == machine.JobOverdue,
			MissedRun:           job.MissedRun,
			FailedRun:           job.FailedRun,
		})
	}
	return jobs
}
