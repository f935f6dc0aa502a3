package handler

import (
	"maps"
	"slices"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
)

// collapsedGroups selects the shard groups whose locks a listing counts instead of returning them.
// A search for more than a group's name, such as "orders/s/7", still returns single locks.
type collapsedGroups struct {
	search *machine.Search // matches the names of groups; nil selects all
}

// groupOf returns the group that a lock belongs to, and whether that group is collapsed.
func (c collapsedGroups) groupOf(name string) (shard.Group, bool) {
	if !strings.HasPrefix(name, shard.Root) {
		return "", false
	}
	l, ok := shard.Parse(name)
	return l.Group, ok && c.search.Matches(string(l.Group))
}

func (c collapsedGroups) hasLock(name string) bool {
	_, ok := c.groupOf(name)
	return ok
}

// count counts the collapsed locks that have the prefix, and charges the result to the page.
func (c collapsedGroups) count(v machine.Reader, ns, prefix string, p *page) *coorddv1.ShardLocks {
	groups := map[shard.Group]*coorddv1.ShardLocks_Group{}
	v.AscendLocks(ns, prefix, shard.Root, func(l machine.LockRef) bool {
		if g, ok := c.groupOf(l.Name); ok {
			if groups[g] == nil {
				groups[g] = &coorddv1.ShardLocks_Group{Name: string(g)}
			}
			groups[g].Locks++
			groups[g].Waiting += uint64(l.Waiting())
		}
		return strings.HasPrefix(l.Name, shard.Root)
	})
	m := new(coorddv1.ShardLocks)
	reserved := p.bytesLeft / 2 // for the other locks
	p.bytesLeft -= reserved
	for _, g := range slices.Sorted(maps.Keys(groups)) {
		if len(m.Groups) == p.size || !p.fits(groups[g], len(m.Groups) == 0) {
			break
		}
		m.Groups = append(m.Groups, groups[g])
	}
	p.bytesLeft += reserved
	m.MoreGroups = uint32(len(groups) - len(m.Groups))
	return m
}
