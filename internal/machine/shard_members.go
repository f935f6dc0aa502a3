package machine

import (
	"strings"

	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/pkg/locks"
)

// This file finds the oldest member of a shard group without a scan of the group's locks.

// memberHold is a live hold of a member lock that specifies a count.
type memberHold struct {
	lock  string
	fence uint64
}

// prefix returns the part of the lock's key that the members of a group share.
func (h memberHold) prefix() string { return h.lock[:strings.LastIndexByte(h.lock, '/')+1] }

func memberOrder(a, b memberHold) bool {
	if x, y := a.prefix(), b.prefix(); x != y {
		return x < y
	}
	return a.fence < b.fence
}

func isMember(lock string, h *locks.Hold) bool {
	if h.Metadata[shard.CountKey] == "" {
		return false
	}
	name, _ := shard.Parse(keyName(lock))
	return name.Kind == shard.Member && shard.Count(h.Metadata) > 0
}

// addMember must be called for every live hold that is new or has a new fencing token.
func (m *Machine) addMember(lock string, h *locks.Hold) {
	if isMember(lock, h) {
		m.members.Set(memberHold{lock, h.Fence})
	}
}

// oldestMember returns the name and count of the member with the lowest fencing token, or a count
// of 0. Only the first hold of a lock is a member.
func (m *Machine) oldestMember(g *groupRecord) (worker string, count int) {
	ns := keyNamespace(g.key)
	prefix := keyOf(ns, g.name().Name(shard.Member, ""))
	end := strings.TrimSuffix(prefix, "/") + string('/'+1)
	if n, _ := m.locks.Count(prefix, end); n >= maxLocksOfKind-1 {
		return m.oldestExaminedMember(g)
	}
	m.members.Ascend(memberHold{lock: prefix}, func(member memberHold) bool {
		if member.prefix() != prefix {
			return false
		}
		if h, _ := m.locks.FirstHold(member.lock); h.Fence == member.fence {
			worker = member.lock[len(prefix):]
			count = shard.Count(h.Metadata)
		}
		return count == 0
	})
	return worker, count
}

// oldestExaminedMember is like oldestMember, but ignores the locks beyond maxLocksOfKind.
func (m *Machine) oldestExaminedMember(g *groupRecord) (worker string, count int) {
	var oldest uint64
	reader := ShardReader{View: m.Live(), Namespace: keyNamespace(g.key)}
	reader.each(g.name(), shard.Member, func(name shard.Lock, l LockRef) {
		h, _ := l.Holder()
		if n := shard.Count(h.Metadata); n > 0 && (count == 0 || h.Fence < oldest) {
			worker = name.Worker
			count = n
			oldest = h.Fence
		}
	})
	return worker, count
}
