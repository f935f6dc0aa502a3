package sim

import (
	"slices"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

// jobsVersion is the first command version that supports job records.
const jobsVersion = 9

// runResult is the response to lock.once.
type runResult struct {
	policy.RunStatus
	byTime    bool // the leader identified the run by its time
	recording bool
	mayBegin  bool
}

// lookUpRun serves lock.once.
func (n *node) lookUpRun(q policy.RunQuery, fence uint64) *runResult {
	if n.program.version < jobsVersion {
		// An old leader rejects the option, and the client retries without the option.
		n.w.operated("old leader ignored the run identity")
		q.ByTime = new(false)
	}
	v := n.machine.service.Live()
	r := &runResult{
		RunStatus: policy.LookUpRun(v, q),
		byTime:    q.ByTime != nil && *q.ByTime,
		recording: v.JobsEnabled(),
	}
	if !r.Done && fence != 0 {
		_, bad := v.CheckJobStart(namespace, q.Name, fence)
		r.mayBegin = bad == "" && n.commandVersion() >= marksVersion
	}
	n.w.seen.jobs.checkLookup(n.machine.applied, q, r)
	return r
}

// enableJobsFor proposes EnableJobs ahead of cmds if the service would.
func (r *leadership) enableJobsFor(cmds []replicated.Command) {
	n := r.n
	if !n.w.schedules {
		return
	}
	enabled := n.machine.service.Live().JobsEnabled()
	enables := policy.EnablesJobs(enabled, cmds, n.commandVersion)
	if want := !enabled && n.mayEnableJobs(cmds); enables != want {
		n.w.fail("node %d: EnablesJobs returned %v, want %v; members %s", n.id, enables, want, describe(n.conf()))
	}
	if !enables {
		return
	}
	err := r.propose([]replicated.Command{{Kind: replicated.KindEnableJobs}}, nil, nil)
	if err != nil {
		n.w.note("node %d failed to enable jobs: %v", n.id, err) // the next job retries
	}
}

// mayEnableJobs reports whether a command starts a job, and no member is known to be old.
func (n *node) mayEnableJobs(cmds []replicated.Command) bool {
	if !slices.ContainsFunc(cmds, acquiresScheduledLock) {
		return false
	}
	isOld := func(m raft.Member) bool { return m.Version != 0 && m.Version < jobsVersion }
	if n.w.gated && (n.conf().Version < jobsVersion || slices.ContainsFunc(n.conf().Members, isOld)) {
		n.w.operated("job acquired while a member is old")
		return false
	}
	return true
}

func acquiresScheduledLock(c replicated.Command) bool {
	return c.Kind == replicated.KindLockAcquire && slices.Contains(scheduledLocks, c.Name)
}
