package machine

import "slices"

// workerHint returns the field that version 7 added to a worker command, or nil. A command is correct without its hint,
// and only costs the worker more time. The hint is not part of the command's hash, so a retry matches the original
// request even if the cluster's version changed in between.
func (c *Command) workerHint() *int64 {
	switch {
	case c.Kind == KindWorkerAcquire && c.WorkerAcquire != nil:
		return &c.WorkerAcquire.First
	case c.Kind == KindWorkerRelease && c.Worker != nil:
		return &c.Worker.UnusedFrom
	}
	return nil
}

// withoutWorkerHints returns the commands as members before version 7 read them. It does not modify cs.
func withoutWorkerHints(cs []Command) []Command {
	cloned := false
	for i := range cs {
		if hint := cs[i].workerHint(); hint == nil || *hint == 0 {
			continue
		}
		if !cloned {
			cs, cloned = slices.Clone(cs), true
		}
		if c := &cs[i]; c.Kind == KindWorkerAcquire {
			c.WorkerAcquire = &WorkerAcquire{Workers: c.WorkerAcquire.Workers, Window: c.WorkerAcquire.Window}
		} else {
			c.Worker = &WorkerLease{Worker: c.Worker.Worker, Lease: c.Worker.Lease}
		}
	}
	return cs
}
