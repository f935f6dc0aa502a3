// Package jobgauges converts the statistics of jobs into metrics, for the daemon and the simulator.
package jobgauges

import (
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/metrics"
)

// Of returns the gauges that the leader exports.
func Of(counts *machine.JobCounts) *metrics.Jobs {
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
