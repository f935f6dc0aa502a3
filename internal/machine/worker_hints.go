package machine

// Version 7 added a hint to two worker commands: WorkerAcquire.First and WorkerLease.UnusedFrom.
// The hints are optional; without them, a lease merely uses up more of the worker ID's timestamp
// range. Hints are excluded from the command hash, so a retry matches the original request even if
// the cluster version changed in between.

func (b *WorkerAcquire) extended() bool { return b.First != 0 }
func (b *WorkerLease) extended() bool   { return b.UnusedFrom != 0 }

func (b *WorkerAcquire) trailer(f fields, flags byte) fields { return hintField(f, flags, &b.First) }
func (b *WorkerLease) trailer(f fields, flags byte) fields   { return hintField(f, flags, &b.UnusedFrom) }

func hintField(f fields, flags byte, hint *int64) fields {
	if flags&flagExtended != 0 {
		f.int(hint)
		if *hint == 0 {
			f.r.fail("extension flag is set but the extension is empty")
		}
	}
	return f
}
