package machine

import (
	"sort"

	"github.com/tidwall/btree"
)

// storedReply is the cached reply to one request. It is immutable.
type storedReply struct {
	seq       uint64
	hash      uint64
	kind      Kind
	tombstone bool // the seq was cancelled before its request arrived, so nothing was executed
	reply     Reply
}

// replyCache holds a session's cached replies at or above its floor. Replies usually arrive in order,
// and a list is then the cheapest form. A long list becomes a tree, until it is empty again, when an
// operation would otherwise visit all replies.
type replyCache struct {
	list []*storedReply // ordered by seq; append-only or replaced, so views share it
	tree *replyTree     // if not nil, the list is empty
}

type replyTree struct {
	bySeq  *btree.Map[uint64, *storedReply]
	ofKind [256]uint16 // Window bounds the counts
}

const (
	// initialReplyCapacity is large enough that a reply cache rarely grows, and small enough to scale
	// to 100,000 sessions.
	initialReplyCapacity = 4
	// shortList is the length up to which a command may scan or copy a list of its session.
	shortList = 64
)

// copied returns a cache whose changes do not affect rc, which must not change afterwards.
func (rc replyCache) copied() replyCache {
	if rc.tree != nil {
		rc.tree = &replyTree{bySeq: rc.tree.bySeq.Copy(), ofKind: rc.tree.ofKind}
	}
	return rc
}

func (rc replyCache) len() int {
	if rc.tree != nil {
		return rc.tree.bySeq.Len()
	}
	return len(rc.list)
}

// all returns the replies, ordered by seq.
func (rc replyCache) all() []*storedReply {
	if rc.tree != nil {
		return rc.tree.bySeq.Values()
	}
	return rc.list
}

// place returns the number of replies in the list that precede seq.
func (rc replyCache) place(seq uint64) int {
	if n := len(rc.list); n == 0 || rc.list[n-1].seq < seq {
		return n // common case
	}
	return sort.Search(len(rc.list), func(i int) bool { return rc.list[i].seq >= seq })
}

func (rc replyCache) find(seq uint64) *storedReply {
	if rc.tree != nil {
		st, _ := rc.tree.bySeq.Get(seq)
		return st
	}
	if i := rc.place(seq); i < len(rc.list) && rc.list[i].seq == seq {
		return rc.list[i]
	}
	return nil
}

// add adds a reply whose seq is not yet in the cache.
func (rc *replyCache) add(st *storedReply) {
	i := rc.place(st.seq)
	if i < len(rc.list) {
		rc.convertIfLong()
	}
	switch list := rc.list; {
	case rc.tree != nil:
		rc.tree.bySeq.Set(st.seq, st)
		rc.tree.ofKind[st.kind]++
	case i == len(list) && len(list) < cap(list):
		rc.list = append(list, st)
	default:
		next := make([]*storedReply, 0, max(initialReplyCapacity, 2*len(list)))
		rc.list = append(append(append(next, list[:i]...), st), list[i:]...)
	}
}

func (rc *replyCache) convertIfLong() {
	list := rc.list
	if len(list) <= shortList {
		return
	}
	*rc = replyCache{tree: &replyTree{bySeq: btree.NewMap[uint64, *storedReply](0)}}
	for _, st := range list {
		rc.add(st)
	}
}

// dropBelow removes the replies below floor, and returns their charge.
func (rc *replyCache) dropBelow(floor uint64) (charge int64) {
	for len(rc.list) > 0 && rc.list[0].seq < floor {
		charge += rc.list[0].charge()
		rc.list = rc.list[1:]
	}
	for rc.tree != nil {
		seq, st, _ := rc.tree.bySeq.Min()
		if seq >= floor {
			break
		}
		charge += st.charge()
		rc.tree.bySeq.PopMin()
		rc.tree.ofKind[st.kind]--
		if rc.len() == 0 {
			rc.tree = nil
		}
	}
	return charge
}

// count returns the number of replies to one kind of command. It may modify the cache.
func (rc *replyCache) count(kind Kind) (n int) {
	rc.convertIfLong()
	if rc.tree != nil {
		return int(rc.tree.ofKind[kind])
	}
	for _, st := range rc.list {
		if st.kind == kind {
			n++
		}
	}
	return n
}
