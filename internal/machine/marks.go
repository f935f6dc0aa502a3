package machine

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// Done is the command to release an exclusive hold and store a mark for Key, retained
// for Keep.
type Done struct {
	Fence uint64
	Key   string
	Keep  int64
}

func (b *Done) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	f.string(&b.Key)
	f.int(&b.Keep)
	return f
}

// Size estimates the encoded size of the variable-length fields.
func (b *Done) Size() int { return len(b.Key) }

// Unmark is the command to delete the mark for Key, or all marks of the lock if Key
// is empty.
type Unmark struct {
	Key string
	// ByTime, added in version 9, also deletes the records of all cron keys with Key's scheduled time.
	ByTime bool
}

func (b *Unmark) extended() bool { return b.ByTime }

func (b *Unmark) fields(f fields, flags byte) fields {
	f.string(&b.Key)
	if flags&flagExtended == 0 {
		return f
	}
	f.bool(&b.ByTime)
	if !b.extended() {
		f.r.fail("extension flag is set but the extension is empty")
	}
	return f
}

// Size estimates the encoded size of the variable-length fields.
func (b *Unmark) Size() int { return len(b.Key) }

// Mark states that the job with Key was completed under the lock Name.
// Marks are immutable.
type Mark struct {
	Name, Key      string
	Owner          string
	Session, Fence uint64
	Wall           int64 // creation time, in Unix nanoseconds
	Until          int64 // expiry, in cluster time
}

// Place returns the mark's sort key within its namespace: name, then key. Neither can contain a
// NUL.
func (k *Mark) Place() string { return k.Name + "\x00" + k.Key }

func markID(ns, name, key string) string { return ns + "\x00" + name + "\x00" + key }

// due returns the mark's expiry deadline. A hold creates at most one mark, so its fencing token
// identifies the mark.
func (k *Mark) due(id string) due { return due{at: k.Until, kind: dueMark, a: k.Fence, key: id} }

// CheckKey validates a job key, which follows the same rules as a name.
func CheckKey(key string) string {
	if err := subjects.CheckName(key); err != nil {
		return "invalid key: " + err.Error()
	}
	return ""
}

// CheckKeep validates the retention time of a mark.
func CheckKeep(keep int64) string {
	if keep < MinKeep || keep > MaxKeep {
		return fmt.Sprintf("invalid keep %v: must be between %v and %v",
			time.Duration(keep), time.Duration(MinKeep), time.Duration(MaxKeep))
	}
	return ""
}

// checkMark checks that a holder may release its lock with a mark. Only the sole holder of a lock
// can be sure that no other process is running the job.
func (s *state) checkMark(ns, name string, fence uint64) (Code, string) {
	switch h, ok := s.locks.Hold(keyOf(ns, name), fence); {
	case !ok || !h.Live():
		return CodeNotHeld, fmt.Sprintf("lock is not held with fencing token %d", fence)
	case h.Mode != Exclusive:
		return CodeBadRequest, "a run-once job requires an exclusive lock; " +
			"holders of a shared lock or semaphore would run it concurrently"
	case h.Entries > 1:
		return CodeBadRequest, "a run-once job cannot use a lock that was acquired reentrantly, " +
			"because completing the job releases the lock"
	}
	return OK, ""
}

const (
	marksFillBytes = "quota exceeded: marks fill the byte quota of namespace %s"
	unmarkRemedy   = "; no job can start until old marks are deleted with `coordd lock unmark`"
)

// markQuota returns an error text if the number of marks has reached the namespace's limit or the
// cluster's, plus spare, and "" otherwise.
func (s *state) markQuota(ns string, limit, spare int) string {
	if n, _ := s.marksIn.Get(ns); n >= limit+spare {
		return fmt.Sprintf("quota exceeded: namespace %s has %d marks", ns, n)
	}
	if s.clusterLacksMark(ns, spare) {
		return fmt.Sprintf("quota exceeded: the cluster has %d marks", s.marks.Len())
	}
	return ""
}

// done stores the mark and releases the lock atomically, so that the next holder sees the mark. An
// existing mark is left unchanged, and the reply carries that mark's fencing token.
func (m *Machine) done(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	d := c.Body.(*Done)
	if bad := cmp.Or(CheckKey(d.Key), CheckKeep(d.Keep)); bad != "" {
		return m.fail(CodeBadRequest, "%s", bad)
	}
	key, id := keyOf(c.Namespace, c.Name), markID(c.Namespace, c.Name, d.Key)
	h, ok := m.locks.Hold(key, d.Fence)
	if !ok || h.Session != s.id {
		return m.notHeld(s, d.Fence)
	}
	if code, bad := m.checkMark(c.Namespace, c.Name, d.Fence); bad != "" {
		return m.fail(code, "%s", bad)
	}
	k, marked := m.marks.Get(id)
	if !marked {
		limit := m.markLimit(c.Namespace)
		if h.Since <= m.quotas.changed {
			limit = MaxMarksPerNamespace // the job may have started under a higher quota
		}
		if full := m.markQuota(c.Namespace, limit, SpareMarks); full != "" {
			return m.fail(CodeQuota, "%s", full)
		}
		if m.marksOutgrow(c.Namespace, &h, lockReserve(s.in.quota[ResourceBytes])) {
			return m.fail(CodeQuota, marksFillBytes, c.Namespace)
		}
	}
	m.endAttempt(s, key, &h, holdEnd{outcome: OutcomeOK, command: d})
	if !marked {
		k = &Mark{
			Name:    c.Name,
			Key:     d.Key,
			Owner:   s.owner,
			Session: s.id,
			Fence:   h.Fence,
			Wall:    m.wall,
			Until:   after(m.now, d.Keep),
		}
		m.addMark(id, k)
	}
	m.endHold(s, key, &h, "released", c.Seq, 0)
	m.totals.releases++
	m.recordTransition(key, holdTransition(TransitionReleased, s.owner, &h, "done: "+d.Key), nil)
	m.free(s.in, key, &h)
	return Reply{Index: m.index, Lock: &LockReply{State: StateReleased, Fence: k.Fence}}
}

// unmark deletes marks so that their jobs can run again.
func (m *Machine) unmark(_ *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	u := c.Body.(*Unmark)
	var ids []string
	collect := func(id string, _ *Mark) bool {
		ids = append(ids, id)
		return true
	}
	if u.Key == "" {
		prefix := markID(c.Namespace, c.Name, "")
		m.marks.Ascend(prefix, func(id string, k *Mark) bool { return strings.HasPrefix(id, prefix) && collect(id, k) })
	} else {
		m.runMarks(keyOf(c.Namespace, c.Name), u.Key, u.ByTime, collect)
	}
	for _, id := range ids {
		m.forgetMark(id)
	}
	m.recordUnmark(keyOf(c.Namespace, c.Name), u)
	return Reply{Index: m.index, Lock: &LockReply{State: StateUnmarked, Entries: uint64(len(ids))}}
}

func (m *Machine) addMark(id string, k *Mark) {
	m.marks.Set(id, k)
	m.due.Set(k.due(id))
	m.countMarks(keyNamespace(id), 1)
	addCount(m.markBytes, keyNamespace(id), int(markCharge(id, k)))
	m.chargeRecord(keyNamespace(id), markCharge(id, k))
}

func (m *Machine) forgetMark(id string) {
	k, _ := m.marks.Delete(id)
	m.due.Delete(k.due(id))
	m.countMarks(keyNamespace(id), -1)
	addCount(m.markBytes, keyNamespace(id), -int(markCharge(id, k)))
	m.chargeRecord(keyNamespace(id), -markCharge(id, k))
}

func (m *Machine) countMarks(ns string, more int) { addCount(m.marksIn, ns, more) }

// addCount changes the count of a namespace, and stores no count of zero.
func addCount(counts *btree.Map[string, int], ns string, more int) {
	if n, _ := counts.Get(ns); n+more > 0 {
		counts.Set(ns, n+more)
	} else {
		counts.Delete(ns)
	}
}

// Mark returns the mark for a lock's key.
func (v *View) Mark(ns, name, key string) (Mark, bool) {
	if k, ok := v.s.marks.Get(markID(ns, name, key)); ok {
		return *k, true
	}
	return Mark{}, false
}

// Marks returns the marks of locks whose names have the prefix, starting after the
// given Place ("" for the beginning). It returns at most limit records, or all if limit ≤ 0.
func (v *View) Marks(ns, prefix, after string, limit int) []Mark {
	return listing(ns, prefix, after, limit, v.s.marks.Ascend, func(_ string, k *Mark) Mark { return *k })
}

// AscendMarks calls f for the marks of locks whose names have the prefix and sort
// after the given name, ordered by Place, until f returns false. f must not modify a record.
func (v *View) AscendMarks(ns, prefix, after string, f func(*Mark) bool) {
	begin := keyOf(ns, prefix)
	v.s.marks.Ascend(max(begin, keyOf(ns, after)+"\x01"), func(id string, k *Mark) bool {
		return strings.HasPrefix(id, begin) && f(k)
	})
}

// CheckJobStart checks whether a lock holder may start a job. It returns an error code and text;
// the text is empty if the job may start. The check is needed because a job whose completion cannot
// be recorded would run on every host.
func (v *View) CheckJobStart(ns, name string, fence uint64) (Code, string) {
	if code, bad := v.s.checkMark(ns, name, fence); bad != "" {
		return code, bad
	}
	if full := v.s.markQuota(ns, v.s.markLimit(ns), 0); full != "" {
		return CodeQuota, full + unmarkRemedy
	}
	if h, _ := v.s.locks.Hold(keyOf(ns, name), fence); v.s.marksOutgrow(ns, &h, 0) {
		return CodeQuota, fmt.Sprintf(marksFillBytes, ns) + unmarkRemedy
	}
	return OK, ""
}

// MarkQuotaUsed returns the highest utilization among the cluster and namespace mark quotas. At 1,
// no job can start in that scope.
func (v *View) MarkQuotaUsed() float64 {
	largest := 0.0
	v.s.marksIn.Ascend("", func(ns string, n int) bool {
		largest = max(largest, float64(n)/float64(max(v.s.markLimit(ns), 1)))
		return true
	})
	return max(largest, float64(v.s.marks.Len())/MaxMarks)
}

func (k *Mark) fields(f *fields, ns *string) {
	f.string(ns)
	f.string(&k.Name)
	f.string(&k.Key)
	f.string(&k.Owner)
	f.uint(&k.Session)
	f.uint(&k.Fence)
	f.int(&k.Wall)
	f.int(&k.Until)
}

func (s *state) markRecords(r *recorder) {
	s.marks.Scan(func(id string, k *Mark) bool {
		rec, ns := r.begin(recMark), keyNamespace(id)
		k.fields(&rec, &ns)
		return r.end(rec)
	})
}

func (l *loader) putMark(f *fields) error {
	k, ns := &Mark{}, ""
	k.fields(f, &ns)
	f.r.key(keyOf(ns, k.Name))
	id := markID(ns, k.Name, k.Key)
	if last, _, ok := l.m.marks.Max(); ok && last >= id {
		f.r.fail("marks are out of order")
	}
	if f.r.err == nil {
		l.m.addMark(id, k)
	}
	return f.r.err
}

// marks checks that each mark was created by a hold that has ended, has an indexed deadline, and is
// counted.
func (c *checker) marks() {
	m, in := c.m, map[string]int{}
	m.marks.Scan(func(id string, k *Mark) bool {
		_, held := m.locks.Hold(keyOf(keyNamespace(id), k.Name), k.Fence)
		validText := CheckKey(k.Key) == "" && CheckText("owner", k.Owner, MaxOwnerBytes) == ""
		issued := k.Session != 0 && k.Session <= m.lastSession && k.Fence != 0 && k.Fence <= m.locks.Fence()
		if held || !validText || !issued {
			c.fail("invalid mark %+v", k)
		}
		c.indexed(k.due(id))
		in[keyNamespace(id)]++
		return c.err == nil
	})
	m.marksIn.Scan(func(ns string, n int) bool {
		if n != in[ns] || n > MaxMarksPerNamespace+SpareMarks {
			c.fail("namespace %s has %d marks, but the counter is %d", ns, in[ns], n)
		}
		return c.err == nil
	})
	if len(in) != m.marksIn.Len() || m.marks.Len() > overdrawn(MaxMarks)+SpareMarks {
		c.fail("%d marks span %d namespaces, but %d namespaces have counters", m.marks.Len(), len(in), m.marksIn.Len())
	}
}
