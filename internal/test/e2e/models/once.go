package models

// job is the state of one key.
type job struct {
	running Hold   // zero if the job is not running
	fence   uint64 // fencing token of the latest run
	mark    Hold
}

// Once returns the model of a run-once job for one key whose mark never expires
// and is never deleted. A run starts only if the job is neither running nor complete, and has a
// higher fencing token than all earlier runs. Only the current run can complete the job, and all
// readers see that record. A Release ends a run without completing it. The Value of a hold is its
// owner.
func Once() Model {
	return newModel("once", job{}, job.step, func(a, b job) bool { return a == b })
}

func (j job) step(op Op) (job, bool) {
	h, none := op.Holds[0], Hold{}
	switch op.Kind {
	case Begin:
		return job{running: h, fence: h.Fence}, j.running == none && j.mark == none && h.Fence > j.fence
	case Mark, Release:
		if j.running != h {
			return j, op.Maybe
		}
		if j.running = none; op.Kind == Mark {
			j.mark = h
		}
		return j, true
	case Found:
		return j, j.mark != none && h.Value == j.mark.Value && (h.Fence == 0 || h.Fence == j.mark.Fence)
	}
	return j, false
}
