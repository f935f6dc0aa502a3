package machine

import "fmt"

// fields are those of a command's body. Its flags say what it has that the first version of its kind doesn't know.
func (c *Command) fields(f *fields, flags byte) {
	switch c.Kind {
	case KindTick, KindNotServing, KindSessionKeepalive, KindSessionClose, KindSessionGuest, KindSeqDelete, KindSeqReserve:
	case KindInit:
		f.domain(&part(f, &c.Init).Domain)
	case KindServing:
		f.int(&part(f, &c.Serving).ElectionTimeout)
	case KindSessionOpen:
		o := part(f, &c.Open)
		f.int(&o.TTL)
		f.string(&o.Owner)
		f.stringMap(&o.Metadata)
		f.bytes(&o.Nonce)
	case KindSessionResume:
		f.bytes(&part(f, &c.Resume).Nonce)
	case KindLockAcquire:
		if f.reads {
			c.Acquire = f.r.bodies.acquire()
		}
		part(f, &c.Acquire).fields(f, flags)
	case KindLockAcquireAll:
		part(f, &c.AcquireAll).fields(f)
	case KindLockTake:
		part(f, &c.Take).fields(f)
	case KindLockHandOver:
		h := part(f, &c.HandOver)
		f.uint(&h.Fence)
		f.uint(&h.To)
	case KindElectionProclaim:
		p := part(f, &c.Proclaim)
		f.uint(&p.Fence)
		f.bytes(&p.Value)
	case KindLockResize:
		f.uint(&part(f, &c.Resize).Limit)
	case KindLockCancel:
		f.uint(&part(f, &c.Cancel).Ticket)
	case KindLockRelease:
		if f.reads {
			c.Release = f.r.bodies.release()
		}
		f.uint(&part(f, &c.Release).Fence)
	case KindLockDone:
		d := part(f, &c.Done)
		f.uint(&d.Fence)
		f.string(&d.Key)
		f.int(&d.Keep)
	case KindLockUnmark:
		f.string(&part(f, &c.Unmark).Key)
	case KindLockForceRelease:
		r := part(f, &c.Force)
		f.uint(&r.Fence)
		f.string(&r.Reason)
		f.bool(&r.Now)
	case KindBarrierWait:
		w := part(f, &c.BarrierWait)
		f.uint(&w.Parties)
		f.int(&w.Wait)
	case KindLatchSet:
		f.uint(&part(f, &c.LatchSet).Count)
	case KindLatchCountDown:
		f.uint(&part(f, &c.LatchCountDown).N)
	case KindLatchWait:
		f.int(&part(f, &c.LatchWait).Wait)
	default:
		c.idFields(f, flags)
	}
}

// idFields are those of the commands about IDs.
func (c *Command) idFields(f *fields, flags byte) {
	switch c.Kind {
	case KindSeqCreate:
		part(f, &c.Create).fields(f, flags)
	case KindSeqAlloc:
		part(f, &c.Alloc).fields(f, flags)
	case KindSeqAdvance:
		f.int(&part(f, &c.Advance).To)
	case KindSeqConfirm:
		n := part(f, &c.Confirm)
		f.int(&n.Number)
		f.uint(&n.Fence)
		f.bool(&n.GiveBack)
	case KindWorkerAcquire:
		w := part(f, &c.WorkerAcquire)
		f.uint32(&w.Workers)
		f.int(&w.Window)
	case KindWorkerExtend, KindWorkerRelease:
		w := part(f, &c.Worker)
		f.uint32(&w.Worker)
		f.uint(&w.Lease)
	case KindWorkerAcceptClock:
		f.int(&part(f, &c.AcceptClock).Clock)
	case KindWorkerConfirm:
		f.int(&part(f, &c.WorkerConfirm).Floor)
	case KindTimestampWindow:
		f.int(&part(f, &c.Timestamps).Hi)
	default:
		f.r.fail(fmt.Sprintf("command kind %d is not known to this version", c.Kind))
	}
}

func (q *SeqCreate) fields(f *fields, flags byte) {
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
		return
	}
	if f.bool(&q.Dense); f.reads && !q.Dense { // the hash of a command has no flags
		f.r.fail("an empty extension is flagged")
	}
}

func (a *SeqAlloc) fields(f *fields, flags byte) {
	f.int(&a.Count)
	f.int(&a.MinCount)
	if flags&flagExtended == 0 {
		return
	}
	how := byte(a.Purpose)
	if a.Make {
		how |= flagMake
	}
	enum(f, &how)
	if !f.reads {
		return
	}
	a.Purpose, a.Make = Purpose(how&^flagMake), how&flagMake != 0
	if how == 0 || a.Purpose > ForUUID7s {
		f.r.fail("impossible purpose")
	}
}
