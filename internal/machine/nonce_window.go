package machine

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// All namespaces share the table of recent nonces. A flood of lock.take commands can move the
// table's horizon past every attempt of another namespace before that attempt is applied. A
// namespace whose command the horizon has superseded therefore gets a window of its own, which only
// its own commands move. Without a flood, no window exists.

const (
	// recentWindows limits the namespaces that have a window.
	recentWindows = 1024
	// windowIdle is how long a window is kept after its namespace last needed it.
	windowIdle = int64(time.Minute)
)

// nonceWindows holds the windows of all namespaces.
type nonceWindows struct {
	byNamespace *btree.Map[string, nonceWindow]
	nonces      *btree.BTreeG[windowNonce] // by namespace and ID
}

// nonceWindow covers all commands that a namespace has recorded after the horizon.
type nonceWindow struct {
	horizon uint64
	needed  int64 // when the horizon of the shared table last passed a command of the namespace
	size    int   // derived: the number of nonces
}

type windowNonce struct {
	namespace string
	id, index uint64
}

func windowNonceOrder(a, b windowNonce) bool {
	return cmp.Or(strings.Compare(a.namespace, b.namespace), cmp.Compare(a.id, b.id)) < 0
}

func newNonceWindows() nonceWindows {
	return nonceWindows{
		byNamespace: btree.NewMap[string, nonceWindow](0),
		nonces:      btree.NewBTreeGOptions(windowNonceOrder, btree.Options{NoLocks: true}),
	}
}

func (t nonceWindows) copied() nonceWindows {
	return nonceWindows{byNamespace: t.byNamespace.Copy(), nonces: t.nonces.Copy()}
}

// windowClears is called for a command that the shared table considers superseded. It reports
// whether the namespace's window proves that no command with the nonce was applied after index. If
// the namespace has no window, windowClears opens one for the next attempt.
func (m *Machine) windowClears(ns string, id, index uint64) bool {
	r := &m.recent
	if !m.finished050() || r.horizon <= index || r.old.Len() == 0 {
		return false
	}
	t := &r.windows
	w, found := t.byNamespace.Get(ns)
	if !found {
		if t.byNamespace.Len() >= recentWindows {
			return false
		}
		w.horizon = m.index
	}
	w.needed = m.now
	t.byNamespace.Set(strings.Clone(ns), w)
	last, _ := t.nonces.Get(windowNonce{namespace: ns, id: id})
	return max(last.index, w.horizon) <= index
}

// record adds a nonce to the window of its namespace, if there is one. The windows share the
// capacity of the shared table equally.
func (t *nonceWindows) record(ns string, id, index uint64) {
	w, found := t.byNamespace.Get(ns)
	if !found {
		return
	}
	ns = strings.Clone(ns) // ns is part of a log entry
	if _, replaced := t.nonces.Set(windowNonce{namespace: ns, id: id, index: index}); !replaced {
		w.size++
	}
	if w.size > 2*recentTakes/t.byNamespace.Len() {
		nonces := t.noncesOf(ns)
		slices.SortFunc(nonces, func(a, b windowNonce) int { return cmp.Compare(a.index, b.index) })
		w.horizon = max(w.horizon, nonces[len(nonces)/2].index)
		for _, n := range nonces {
			if n.index <= w.horizon {
				t.nonces.Delete(n)
				w.size--
			}
		}
	}
	t.byNamespace.Set(ns, w)
}

func (t *nonceWindows) noncesOf(ns string) (nonces []windowNonce) {
	t.nonces.Ascend(windowNonce{namespace: ns}, func(n windowNonce) bool {
		if n.namespace != ns {
			return false
		}
		nonces = append(nonces, n)
		return true
	})
	return nonces
}

// dropIdle removes the windows that are not needed anymore.
func (t *nonceWindows) dropIdle(now int64) {
	t.byNamespace.Copy().Scan(func(ns string, w nonceWindow) bool {
		if now-w.needed >= windowIdle {
			t.byNamespace.Delete(ns)
			for _, n := range t.noncesOf(ns) {
				t.nonces.Delete(n)
			}
		}
		return true
	})
}

func (w *nonceWindow) fields(f *fields, ns *string) {
	f.string(ns)
	f.uint(&w.horizon)
	f.int(&w.needed)
}

func (n *windowNonce) fields(f *fields) {
	f.string(&n.namespace)
	f.uint(&n.id)
	f.uint(&n.index)
}

func (s *state) windowRecords(r *recorder) {
	t := &s.recent.windows
	t.byNamespace.Scan(func(ns string, w nonceWindow) bool {
		rec := r.begin(recWindow)
		w.fields(&rec, &ns)
		return r.end(rec)
	})
	t.nonces.Scan(func(n windowNonce) bool {
		rec := r.begin(recWindowNonce)
		n.fields(&rec)
		return r.end(rec)
	})
}

func (l *loader) putWindow(f *fields) {
	t := &l.m.recent.windows
	var ns string
	var w nonceWindow
	w.fields(f, &ns)
	if last, _, ok := t.byNamespace.Max(); ok && last >= ns {
		f.r.fail("nonce windows are out of order")
	}
	t.byNamespace.Set(ns, w)
}

func (l *loader) putWindowNonce(f *fields) {
	t := &l.m.recent.windows
	var n windowNonce
	n.fields(f)
	w, found := t.byNamespace.Get(n.namespace)
	if last, ok := t.nonces.Max(); !found || ok && !windowNonceOrder(last, n) {
		f.r.fail("the nonces of a window are out of order")
		return
	}
	w.size++
	t.byNamespace.Set(n.namespace, w)
	t.nonces.Set(n)
}

func (c *checker) windows() {
	m := c.m
	t := &m.recent.windows
	if n := t.byNamespace.Len(); n > recentWindows || n > 0 && (m.recent.until == 0 || !m.finished050()) {
		c.fail("the state cannot have %d nonce windows", n)
	}
	t.byNamespace.Scan(func(ns string, w nonceWindow) bool {
		nonces := t.noncesOf(ns)
		future := slices.ContainsFunc(nonces, func(n windowNonce) bool { return n.index > m.index })
		validSize := w.size == len(nonces) && w.size <= 2*recentTakes
		if future || !validSize || w.horizon > m.index || w.needed > m.now || subjects.CheckNamespace(ns) != nil {
			c.fail("invalid nonce window %+v of namespace %q with %d nonces", w, ns, len(nonces))
		}
		return c.err == nil
	})
}
