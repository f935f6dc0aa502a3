package machine

// Flags that indicate which parts a stored reply contains. Session and ticket replies are never
// stored, so their parts have no flags.
const (
	partLock   = 1 << 0
	partRange  = 1 << 1
	partSeq    = 1 << 2
	partDetail = 1 << 3
	partLatch  = 1 << 4
	partNumber = 1 << 5
	partWorker = 1 << 6
	partShard  = 1 << 7
)

// parts returns the flags of the parts that are set.
func (r *Reply) parts() (parts byte) {
	for i, set := range []bool{r.Lock != nil, r.Range != nil, r.Seq != nil, r.Detail != nil, r.Latch != 0,
		r.Number != nil, r.Worker != nil, r.Shard != nil} {
		if set {
			parts |= 1 << i
		}
	}
	return parts
}

// knownParts returns the flags of the reply parts that the reader's version supports.
func (r *reader) knownParts() byte {
	known := byte(partLock | partRange | partSeq | partDetail)
	if r.version >= 2 {
		known |= partLatch
	}
	if r.version >= 3 {
		known |= partNumber | partWorker
	}
	if r.version >= 9 {
		known |= partShard
	}
	return known
}

func (st *storedReply) fields(f *fields) {
	f.uint(&st.seq)
	f.uint(&st.hash)
	enum(f, &st.kind)
	f.bool(&st.tombstone)
	r := &st.reply
	enum(f, &r.Code)
	f.uint(&r.Index)
	parts := r.parts()
	enum(f, &parts)
	if f.reads && (int(r.Code) >= len(codeNames) || parts&^f.r.knownParts() != 0) {
		f.r.fail("invalid stored reply")
	}
	if parts&partLock != 0 {
		part(f, &r.Lock).fields(f)
	}
	if parts&partRange != 0 {
		part(f, &r.Range).fields(f)
	}
	if parts&partSeq != 0 {
		part(f, &r.Seq).fields(f)
	}
	if parts&partDetail != 0 {
		part(f, &r.Detail).fields(f)
	}
	if parts&partLatch != 0 {
		f.uint(&r.Latch)
		if r.Latch == 0 {
			f.r.fail("latch flag is set but the count is zero")
		}
	}
	if parts&partNumber != 0 {
		part(f, &r.Number).fields(f)
	}
	if parts&partWorker != 0 {
		part(f, &r.Worker).fields(f)
	}
	if parts&partShard != 0 {
		part(f, &r.Shard).fields(f)
	}
}

func (l *LockReply) fields(f *fields) {
	enum(f, &l.State)
	f.uint(&l.Fence)
	f.int(&l.Until)
	f.uint(&l.Position)
	if f.has(2) {
		f.uint(&l.Entries)
	}
}

func (g *RangeReply) fields(f *fields) {
	f.int(&g.Lo)
	f.int(&g.Count)
	f.int(&g.Step)
	f.uint(&g.SequenceID)
	f.uint(&g.Generation)
	f.domain(&g.Domain)
	if f.has(3) {
		f.int(&g.Stamp)
	}
}

func (q *SeqInfo) fields(f *fields) {
	f.string(&q.Name)
	f.uint(&q.SequenceID)
	f.uint(&q.Generation)
	f.int(&q.Next)
	f.uint(&q.Remaining)
	f.int(&q.Min)
	f.int(&q.Max)
	f.int(&q.Step)
	f.int(&q.Start)
	f.bool(&q.Cycle)
	f.bool(&q.Strict)
	f.bool(&q.IsExhausted)
	f.int(&q.MaxRange)
	if f.has(3) {
		f.bool(&q.Dense)
		f.bool(&q.Restored)
		f.uint(&q.Reserved)
		f.uint(&q.Returned)
	}
}

func (d *Detail) fields(f *fields) {
	f.string(&d.Text)
	f.string(&d.Holder)
	f.uint(&d.HolderID)
	f.uint(&d.Fence)
	f.uint(&d.Queue)
	f.int(&d.ExpiresIn)
	if f.has(2) {
		f.strings(&d.Cycle)
	}
}

func (n *NumberReply) fields(f *fields) {
	f.int(&n.Number)
	f.uint(&n.Fence)
	f.uint(&n.SequenceID)
	f.uint(&n.Generation)
	f.bool(&n.GivenBack)
}

func (w *WorkerReply) fields(f *fields) {
	f.uint32(&w.Worker)
	f.int(&w.TsLo)
	f.int(&w.TsHi)
	f.uint(&w.Lease)
	f.int(&w.Until)
	f.uint32(&w.Workers)
}
