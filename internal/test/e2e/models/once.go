package models

// job is the state of one key.
type job struct {
	running Hold   // the zero one: nobody is at it
	fence   uint64 // of the last one who began
	mark    Hold
}

// Once is the job of one key, whose mark neither expires nor is deleted: it begins only while it has no mark and nobody is at it, under
// a fence above the earlier ones; only who is at it marks it; and all who find a mark find that one. A Release ends a run without a
// mark. The Value of a hold is its owner.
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
