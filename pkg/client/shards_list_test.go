package client

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/shard"
	"github.com/coordd/coordd/internal/protocol/shard/worker"
)

// longSlotList is a group whose slots exceed shortList, and a worker's list of them.
type longSlotList struct {
	t     *testing.T
	rig   *Rig
	group *Shards
	locks map[int]*Lock
	known holderList
}

func newLongSlotList(t *testing.T, opts ...Option) *longSlotList {
	l := &longSlotList{t: t, rig: newRig(t), locks: map[int]*Lock{}}
	l.group = l.rig.connect(t, opts...).Shards("g", 1)
	for slot := range shortList + 2*maxListUpdates {
		l.occupy(slot, 0)
	}
	l.known = l.read()
	return l
}

func (l *longSlotList) occupy(slot, limit int) {
	lock, err := l.group.c.Lock(l.t.Context(), l.group.group.Numbered(shard.Slot, slot), Meta(shard.SlotMetadata(limit)))
	check(l.t, err)
	l.locks[slot] = lock
}

func (l *longSlotList) vacate(slot int) { check(l.t, l.locks[slot].Unlock(l.t.Context())) }

func (l *longSlotList) read() holderList {
	reader := &listReader{Shards: l.group, joining: true}
	list, err := reader.refresh(l.t.Context(), holderList{prefix: l.group.group.Name(shard.Slot, "")})
	check(l.t, err)
	return list
}

// refresh checks that a refresh yields the current slots, with the given number of long lists.
func (l *longSlotList) refresh(wantLong int) {
	l.t.Helper()
	before := l.longLists()
	reader := &listReader{Shards: l.group, patient: true}
	var err error
	l.known, err = reader.refresh(l.t.Context(), l.known)
	check(l.t, err)
	if got := l.longLists() - before; got != wantLong {
		l.t.Errorf("refresh requested %d long lists, want %d", got, wantLong)
	}
	bySlot := cmpopts.SortSlices(func(a, b worker.Holder) bool { return a.Number < b.Number })
	withoutExpiry := cmpopts.IgnoreFields(worker.Holder{}, "Expires")
	if diff := cmp.Diff(l.read().holders, l.known.holders, bySlot, withoutExpiry); diff != "" {
		l.t.Errorf("refresh returned other holders than a new list (-want +got):\n%s", diff)
	}
}

func (l *longSlotList) longLists() (n int) {
	for _, m := range l.rig.Seen("lock.list") {
		var req coorddv1.LockListRequest
		check(l.t, proto.Unmarshal(m.Body, &req))
		if req.GetPageSize() > shortList {
			n++
		}
	}
	return n
}

func TestShardsListReadsOnlyChangedSlots(t *testing.T) {
	bubble(t, func(t *testing.T) {
		l := newLongSlotList(t)
		l.refresh(0)
		l.vacate(1) // a prefix of other slots
		l.refresh(0)
		l.occupy(1, 3)
		l.vacate(2)
		l.occupy(2, 5)
		l.occupy(999, 0)
		l.refresh(0)
		for slot := range maxListUpdates + 1 {
			l.vacate(slot)
		}
		l.refresh(1)
		l.refresh(0)
	})
}

func TestShardsListOutlastsGapInHistory(t *testing.T) {
	bubble(t, func(t *testing.T) {
		l := newLongSlotList(t)
		l.occupy(999, 0)
		l.refresh(0)
		l.rig.Script(func(m Message) Fate {
			if m.Verb == "lock.changes" {
				return Fate{Answer: &coorddv1.LockChangesReply{Complete: false}}
			}
			return Fate{}
		})
		l.vacate(999) // restores the digest of the first list
		l.refresh(1)
		l.refresh(1)
	})
}

func TestShardsLongListWorksWithFollowerReads(t *testing.T) {
	bubble(t, func(t *testing.T) {
		l := newLongSlotList(t, WithFollowerReads())
		if got, want := len(l.known.holders), len(l.locks); got != want {
			t.Errorf("refresh returned %d holders, want %d", got, want)
		}
	})
}

// Each retry would add a list to the backlog that delays the response.
func TestShardsListAwaitsBacklog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		l := newLongSlotList(t)
		l.rig.Script(func(m Message) Fate {
			if m.Verb == "lock.list" {
				return Fate{Delay: 5500 * time.Millisecond}
			}
			return Fate{}
		})
		l.group = l.rig.connect(t).Shards("g", 1)
		before := len(l.rig.Seen("lock.list"))
		longBefore := l.longLists()
		l.read()
		if got := l.longLists() - longBefore; got != 1 {
			t.Errorf("refresh requested %d long lists, want 1", got)
		}
		if got := len(l.rig.Seen("lock.list")) - before; got > 3 {
			t.Errorf("refresh sent %d requests, want at most 3", got)
		}
	})
}

func TestShardsWorkerIsNotItsOwnPredecessor(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newWatchRig(t)
		r.Script(func(m Message) Fate {
			if m.Verb == "lock.acquire" {
				return Fate{Delay: time.Second}
			}
			return Fate{}
		})
		g := newShardGroup(t, r, 1)
		g.start("a", nil)
		g.settle(1, 10*time.Second)
		if got := len(r.Seen("session.list")); got != 0 {
			t.Errorf("the worker read the TTL of its name's holder %d times, want no read", got)
		}
	})
}

func TestShardListTellsOutageFromBacklog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		l := newLongSlotList(t)
		for name, c := range map[string]struct {
			fate   Fate
			prompt bool
		}{"an outage": {Fate{NoResponders: true}, true}, "a backlog": {Fate{Delay: 5500 * time.Millisecond}, false}} {
			until := time.Now().Add(5500 * time.Millisecond)
			l.rig.Script(func(m Message) Fate {
				if m.Verb == "lock.changes" && time.Now().Before(until) {
					return c.fate
				}
				return Fate{}
			})
			reader := &listReader{Shards: l.group, patient: true}
			_, err := reader.refresh(t.Context(), l.known)
			check(t, err)
			if got := reader.slowest < promptResponse; got != c.prompt {
				t.Errorf("after %s, the slowest attempt took %v, want prompt = %v", name, reader.slowest, c.prompt)
			}
		}
	})
}
