package machine

import (
	"strings"

	"github.com/coordd/coordd/pkg/locks"
)

// LockRef refers to a lock in a view. Unlike LockInfo, it copies nothing, so a scan pays only for
// the fields that it reads.
type LockRef struct {
	Name string
	s    lockState
	l    locks.Summary
}

// lockState hides the type of the state, for the reason given at [Replica].
type lockState interface {
	holderInfo(h *locks.Hold) HolderInfo
	holderInfos(l locks.Summary) []HolderInfo
	holderHealth(session uint64, now int64) (owner string, unresponsive bool)
	waitingSince(key string) (since int64, ok bool)
}

// AscendLocks calls f for the locks whose names have the prefix and are at least from, ordered by
// name, until f returns false. Each LockRef is valid only until f returns.
func (v *View) AscendLocks(ns, prefix, from string, f func(LockRef) bool) {
	begin := keyOf(ns, prefix)
	v.s.locks.Summaries(max(begin, keyOf(ns, from)), func(l locks.Summary) bool {
		return strings.HasPrefix(l.Key, begin) && f(LockRef{l.Key[len(ns)+1:], v.s, l})
	})
}

// LockRef returns a reference to a lock. It reports false if the lock is free and has no waiters.
func (v *View) LockRef(ns, name string) (LockRef, bool) {
	l, ok := v.s.locks.Summary(keyOf(ns, name))
	return LockRef{name, v.s, l}, ok
}

func (r LockRef) held() bool { return r.l.Holds > 0 && r.l.First.Live() }

// Holder returns the lock's first holder, unless that hold was revoked.
func (r LockRef) Holder() (HolderInfo, bool) {
	if !r.held() {
		return HolderInfo{}, false
	}
	return r.s.holderInfo(r.l.First), true
}

// Holders returns the holders of LockInfo.
func (r LockRef) Holders() []HolderInfo { return r.s.holderInfos(r.l) }

// Metadata returns one entry of the Holder's metadata, or "".
func (r LockRef) Metadata(key string) string {
	if !r.held() {
		return ""
	}
	return r.l.First.Metadata[key]
}

// Waiting returns the length of the queue.
func (r LockRef) Waiting() int { return r.l.Waiters }

// WaitingSince returns the cluster time at which the first waiter joined the queue.
func (r LockRef) WaitingSince() (since int64, ok bool) {
	if r.l.Waiters == 0 {
		return 0, false
	}
	return r.s.waitingSince(r.l.Key)
}

func (s *state) waitingSince(key string) (since int64, ok bool) {
	s.locks.Queue(key, func(w *locks.Waiter) bool {
		since, ok = w.Since, true
		return false
	})
	return since, ok
}
