package machine

func (b *Init) fields(f fields, _ byte) fields {
	f.domain(&b.Domain)
	return f
}

func (b *Serving) fields(f fields, _ byte) fields {
	f.int(&b.ElectionTimeout)
	return f
}

func (o *Open) fields(f fields, _ byte) fields {
	f.int(&o.TTL)
	f.string(&o.Owner)
	f.stringMap(&o.Metadata)
	f.bytes(&o.Nonce)
	return f
}

func (b *Resume) fields(f fields, _ byte) fields {
	f.bytes(&b.Nonce)
	return f
}

func (b *HandOver) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	f.uint(&b.To)
	return f
}

func (b *Proclaim) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	f.bytes(&b.Value)
	return f
}

func (b *LockResize) fields(f fields, _ byte) fields {
	f.uint(&b.Limit)
	return f
}

func (b *Cancel) fields(f fields, _ byte) fields {
	f.uint(&b.Ticket)
	return f
}

func (b *Release) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	return f
}

func (b *Done) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	f.string(&b.Key)
	f.int(&b.Keep)
	return f
}

func (b *Unmark) fields(f fields, _ byte) fields {
	f.string(&b.Key)
	return f
}

func (b *Force) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	f.string(&b.Reason)
	f.bool(&b.Now)
	return f
}

func (b *BarrierWait) fields(f fields, _ byte) fields {
	f.uint(&b.Parties)
	f.int(&b.Wait)
	return f
}

func (b *LatchSet) fields(f fields, _ byte) fields {
	f.uint(&b.Count)
	return f
}

func (b *LatchCountDown) fields(f fields, _ byte) fields {
	f.uint(&b.N)
	return f
}

func (b *LatchWait) fields(f fields, _ byte) fields {
	f.int(&b.Wait)
	return f
}

func (b *SeqAdvance) fields(f fields, _ byte) fields {
	f.int(&b.To)
	return f
}

func (b *SeqConfirm) fields(f fields, _ byte) fields {
	f.int(&b.Number)
	f.uint(&b.Fence)
	f.bool(&b.GiveBack)
	return f
}

func (b *WorkerAcquire) fields(f fields, _ byte) fields {
	f.uint32(&b.Workers)
	f.int(&b.Window)
	return f
}

func (b *WorkerLease) fields(f fields, _ byte) fields {
	f.uint32(&b.Worker)
	f.uint(&b.Lease)
	return f
}

func (b *AcceptClock) fields(f fields, _ byte) fields {
	f.int(&b.Clock)
	return f
}

func (b *WorkerConfirm) fields(f fields, _ byte) fields {
	f.int(&b.Floor)
	return f
}

func (b *TimestampWindow) fields(f fields, _ byte) fields {
	f.int(&b.Hi)
	return f
}

// Size estimates the bytes of variable length in a log entry.
func (b *Proclaim) Size() int { return len(b.Value) }

// Size estimates the bytes of variable length in a log entry.
func (b *Done) Size() int { return len(b.Key) }

// Size estimates the bytes of variable length in a log entry.
func (b *Unmark) Size() int { return len(b.Key) }

// Size estimates the bytes of variable length in a log entry.
func (b *Force) Size() int { return len(b.Reason) }

func (q *SeqCreate) extended() bool { return q.Dense }

func (a *SeqAlloc) extended() bool { return a.Purpose != ForNumbers || a.Make }

func (q *SeqCreate) fields(f fields, flags byte) fields {
	f.int(&q.Min)
	f.int(&q.Max)
	f.int(&q.Step)
	f.int(&q.Start)
	f.bool(&q.HasMin)
	f.bool(&q.HasMax)
	f.bool(&q.HasStart)
	f.bool(&q.Cycle)
	f.bool(&q.Strict)
	f.int(&q.MaxRange)
	if flags&flagExtended == 0 {
		return f
	}
	if f.bool(&q.Dense); f.reads && !q.Dense { // the hash of a command has no flags
		f.r.fail("an empty extension is flagged")
	}
	return f
}

func (a *SeqAlloc) fields(f fields, flags byte) fields {
	f.int(&a.Count)
	f.int(&a.MinCount)
	if flags&flagExtended == 0 {
		return f
	}
	how := byte(a.Purpose)
	if a.Make {
		how |= flagMake
	}
	enum(&f, &how)
	if !f.reads {
		return f
	}
	a.Purpose, a.Make = Purpose(how&^flagMake), how&flagMake != 0
	if how == 0 || a.Purpose > ForUUID7s {
		f.r.fail("impossible purpose")
	}
	return f
}
