package handler

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindScan(verb.JobList, readJobs)
}

const (
	// maxJobRuns limits the completed runs returned for one job.
	maxJobRuns = 100
	// maxScannedLocks limits the locks that one request examines to find jobs or shard groups.
	maxScannedLocks = 250_000
)

// job is a lock name with its marks.
type job struct {
	name      string
	latest    []*machine.Mark // oldest first
	completed uint64
}

// add counts a record, and keeps it if it is among the latest. Fencing tokens order the runs,
// because keys are arbitrary and the wall clock can step back.
func (j *job) add(k *machine.Mark, runs int) {
	j.completed++
	at, _ := slices.BinarySearchFunc(j.latest, k.Fence, func(k *machine.Mark, fence uint64) int {
		return cmp.Compare(k.Fence, fence)
	})
	if len(j.latest) < runs {
		j.latest = slices.Insert(j.latest, at, k)
	} else if at > 0 {
		copy(j.latest, j.latest[1:at])
		j.latest[at-1] = k
	}
}

func readJobs(op operation, v machine.Reader, r *coorddv1.JobListRequest) (*coorddv1.JobListReply, *coorddv1.Error) {
	p, search, bad := op.searchPage(r.Prefix, r.Contains, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	if _, known := coorddv1.Job_State_name[int32(r.State)]; !known {
		return nil, BadRequest("invalid state %d: must be OK, RUNNING, FAILED or OVERDUE", r.State)
	}
	wall := op.wall()
	matches := func(name string) bool { return search.Matches(name) && matchesState(r, v, op.ns, name, wall) }
	q := jobQuery{ns: op.ns, prefix: p.prefix, after: p.after, matches: matches, limit: p.size + 1,
		runs: runLimit(r.Runs), maxLocks: maxScannedLocks}
	jobs, stoppedAt := q.find(v)
	m := &coorddv1.JobListReply{Index: v.Index(), Now: op.now, Time: leaderTime(op, v), Recording: v.JobsEnabled()}
	m.Jobs, m.NextPageToken = paginate(&p, jobs, func(j *job) *coorddv1.Job { return jobMessage(op, v, j, wall) },
		func(j *job) string { return j.name })
	if m.NextPageToken == "" && stoppedAt != "" {
		m.NextPageToken = p.token(stoppedAt)
	}
	return m, nil
}

func runLimit(requested uint32) int { return int(min(max(requested, 1), maxJobRuns)) }

// leaderTime returns the leader's wall clock at the cluster time of a read, or nil if unknown.
func leaderTime(op operation, v machine.Reader) *timestamppb.Timestamp {
	if v.Wall() == 0 {
		return nil
	}
	return wallTime(v.Wall() + op.now - v.Now())
}

// jobQuery selects the first jobs whose names sort after a given name.
type jobQuery struct {
	ns, prefix, after     string
	matches               func(name string) bool
	limit, runs, maxLocks int
}

// find returns the jobs, ordered by name. If it reaches maxLocks, it also returns the last name
// that the result covers.
//
// A job in its first run has no record yet. Every client stores the job's key in the metadata of
// its hold, so the replicated state identifies such a job on any node.
func (q *jobQuery) find(v machine.Reader) (jobs []job, stoppedAt string) {
	jobs = q.addRecorded(v, q.completed(v))
	stored := len(jobs)
	examined := 0
	v.AscendLocks(q.ns, q.prefix, q.after+"\x00", func(l machine.LockRef) bool {
		if stored == q.limit && l.Name > jobs[stored-1].name {
			return false
		}
		if l.Metadata(coorddv1.OnceMetadata) != "" && !containsJob(jobs[:stored], l.Name) && q.matches(l.Name) {
			jobs = append(jobs, job{name: l.Name})
		}
		examined++
		if examined == q.maxLocks {
			stoppedAt = l.Name
		}
		return stoppedAt == "" && len(jobs)-stored < q.limit
	})
	if stoppedAt != "" {
		jobs = slices.DeleteFunc(jobs, func(j job) bool { return j.name > stoppedAt })
	}
	return q.firstByName(jobs), stoppedAt
}

// firstByName sorts jobs and applies the query's limit.
func (q *jobQuery) firstByName(jobs []job) []job {
	slices.SortFunc(jobs, func(a, b job) int { return cmp.Compare(a.name, b.name) })
	return jobs[:min(len(jobs), q.limit)]
}

func containsJob(sorted []job, name string) bool {
	_, found := slices.BinarySearchFunc(sorted, name, func(j job, name string) int { return cmp.Compare(j.name, name) })
	return found
}

// addRecorded merges the jobs that have a job record into the completed jobs. The namespace's byte
// limit for job records bounds the scan.
func (q *jobQuery) addRecorded(v machine.Reader, completed []job) []job {
	jobs := completed
	matched := 0
	v.AscendJobs(q.ns, q.prefix, q.after, func(name string) bool {
		if !q.matches(name) {
			return true
		}
		if !containsJob(completed, name) {
			jobs = append(jobs, job{name: name})
		}
		matched++
		return matched < q.limit
	})
	return q.firstByName(jobs)
}

// completed returns the jobs that have marks. The namespace's quota of marks bounds
// the scan.
func (q *jobQuery) completed(v machine.Reader) (jobs []job) {
	name, selected := "", false
	v.AscendMarks(q.ns, q.prefix, q.after, func(k *machine.Mark) bool {
		if k.Name != name {
			if len(jobs) == q.limit {
				return false
			}
			name, selected = k.Name, q.matches(k.Name)
			if selected {
				jobs = append(jobs, job{name: name})
			}
		}
		if selected {
			jobs[len(jobs)-1].add(k, q.runs)
		}
		return true
	})
	return jobs
}

func jobMessage(op operation, v machine.Reader, j *job, wall int64) *coorddv1.Job {
	m := &coorddv1.Job{Name: j.name, Completed: j.completed, State: jobState(v, op.ns, j.name, wall)}
	if record, state := v.Job(op.ns, j.name, wall); state != machine.JobUnknown {
		m.Record = recordMessage(&record, wall)
	}
	m.Unknown = v.JobUnknown(op.ns, j.name, wall)
	for _, k := range slices.Backward(j.latest) {
		m.Runs = append(m.Runs, markMessage(k, op.now))
	}
	if l, ok := v.LockRef(op.ns, j.name); ok {
		m.Waiting = uint64(l.Waiting())
		m.RunningKey = l.Metadata(coorddv1.OnceMetadata)
		if h, ok := l.Holder(); ok {
			m.Running = holder(&h, op.now)
		}
	}
	return m
}
