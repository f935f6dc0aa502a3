package metrics

import "github.com/prometheus/client_golang/prometheus"

// Jobs counts the recorded jobs of all namespaces.
type Jobs struct {
	OK, Running, Failed, Overdue uint64 // each job is in one state
	Failing                      uint64 // jobs with consecutive failures, in any state
	MissedRuns, FailedRuns       uint64 // jobs that have recently left such a run behind

	// Named lists the jobs that get series of their own. Each job must appear at most once.
	Named []NamedJob
}

// NamedJob is a job that raises an alert.
type NamedJob struct {
	Namespace, Name      string
	ConsecutiveFailures  uint64
	Overdue              bool
	MissedRun, FailedRun bool // as in Jobs
}

// The labels "job" and "namespace" would collide with common target labels.
var jobLabels = []string{"job_namespace", "job_name"}

var (
	jobsDesc = newDesc("jobs", "Recorded jobs by state. Only the leader exports this metric.", "state")

	jobsFailingDesc = newDesc("jobs_failing",
		"Jobs whose due run has failed, even if a retry is running. Only the leader exports this metric.")
	jobFailuresDesc = newDesc("job_consecutive_failures",
		"Consecutive failures of a failing job. Only a leader with --metrics-names exports this metric.", jobLabels...)
	jobOverdueDesc = newDesc("job_overdue",
		"1 for an overdue job. Only a leader with --metrics-names exports this metric.", jobLabels...)
	jobsIncompleteDesc = newDesc("jobs_incomplete",
		"Jobs that left a missed or failed run behind within 30 minutes. Only the leader exports this metric.", "cause")
	jobIncompleteDesc = newDesc("job_incomplete",
		"1 for each job that coordd_jobs_incomplete counts. Only a leader with --metrics-names exports this metric.",
		"job_namespace", "job_name", "cause")
	jobRunsMissedDesc = newDesc("job_runs_missed_total",
		"Scheduled runs without an attempt, counted when a later attempt of the job ends. "+
			"Every node counts from its own start; aggregate the increase with max().")
	jobAttemptsDesc = newDesc("job_attempts_total", "Finished job attempts by outcome."+replicatedHelp, "outcome")
)

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(prometheus.BuildFQName(namespace, "", name), help, labels, nil)
}

func describeJobs(ch chan<- *prometheus.Desc) {
	ch <- jobsDesc
	ch <- jobsFailingDesc
	ch <- jobFailuresDesc
	ch <- jobOverdueDesc
	ch <- jobsIncompleteDesc
	ch <- jobIncompleteDesc
	ch <- jobRunsMissedDesc
	ch <- jobAttemptsDesc
}

func collectJobs(ch chan<- prometheus.Metric, s *State) {
	attempts := func(outcome string, value uint64) {
		ch <- prometheus.MustNewConstMetric(jobAttemptsDesc, prometheus.CounterValue, float64(value), outcome)
	}
	if !s.totalsUnknown() {
		attempts("ok", s.JobAttemptsOK)
		attempts("failed", s.JobAttemptsFailed)
		attempts("lost", s.JobAttemptsLost)
	}
	ch <- prometheus.MustNewConstMetric(jobRunsMissedDesc, prometheus.CounterValue, float64(s.JobRunsMissed))
	if s.Jobs == nil {
		return
	}
	gauge := func(desc *prometheus.Desc, value uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(value), labels...)
	}
	gauge(jobsDesc, s.Jobs.OK, "ok")
	gauge(jobsDesc, s.Jobs.Running, "running")
	gauge(jobsDesc, s.Jobs.Failed, "failed")
	gauge(jobsDesc, s.Jobs.Overdue, "overdue")
	gauge(jobsFailingDesc, s.Jobs.Failing)
	gauge(jobsIncompleteDesc, s.Jobs.MissedRuns, "missed")
	gauge(jobsIncompleteDesc, s.Jobs.FailedRuns, "failed")
	for _, job := range s.Jobs.Named {
		if job.ConsecutiveFailures > 0 {
			gauge(jobFailuresDesc, job.ConsecutiveFailures, job.Namespace, job.Name)
		}
		if job.Overdue {
			gauge(jobOverdueDesc, 1, job.Namespace, job.Name)
		}
		if job.MissedRun {
			gauge(jobIncompleteDesc, 1, job.Namespace, job.Name, "missed")
		}
		if job.FailedRun {
			gauge(jobIncompleteDesc, 1, job.Namespace, job.Name, "failed")
		}
	}
}
