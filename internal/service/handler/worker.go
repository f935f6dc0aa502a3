package service

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/idgen"
)

const (
	shortestWindow = time.Duration(idgen.MinWindow)
	longestWindow  = time.Duration(idgen.MaxWindow)
)

func fillWorkerAcquire(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.WorkerAcquireRequest)
	window, bad := duration("window", m.Window, 0)
	switch {
	case bad != nil:
		return bad
	case m.Window != nil && (window < shortestWindow || window > longestWindow):
		return badRequest("window %v is out of range: %v to %v", window, shortestWindow, longestWindow)
	case m.Workers > idgen.MaxWorkers:
		return badRequest("workers %d is out of range: a pool has 1 to %d", m.Workers, idgen.MaxWorkers)
	}
	first, bad := duration("first_window", m.FirstWindow, 0)
	if bad != nil {
		return bad
	}
	if most := cmp.Or(window, time.Duration(idgen.DefaultWindow)); m.FirstWindow != nil && (first < time.Millisecond || first > most) {
		return badRequest("first_window %v is out of range: %v to the window, %v", first, time.Millisecond, most)
	}
	c.Body = &machine.WorkerAcquire{Workers: m.Workers, Window: int64(window), First: int64(first)}
	return nil
}

func fillWorkerExtend(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.WorkerExtendRequest)
	return fillLease(m.Worker, m.Lease, c)
}

func fillWorkerRelease(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.WorkerReleaseRequest)
	// A time in another unit must not return milliseconds that were used.
	if m.UnusedFrom != 0 && (m.UnusedFrom < idgen.Epoch || m.UnusedFrom > idgen.LastMilli+1) {
		return badRequest("unused_from %d is out of range: Unix milliseconds from %d to %d", m.UnusedFrom, idgen.Epoch, idgen.LastMilli+1)
	}
	if bad := fillLease(m.Worker, m.Lease, c); bad != nil {
		return bad
	}
	c.Body.(*machine.WorkerLease).UnusedFrom = m.UnusedFrom
	return nil
}

func fillLease(worker uint32, lease uint64, c *machine.Command) *coorddv1.Error {
	switch {
	case lease == 0:
		return badRequest("lease is missing: it is that of worker.acquire's answer")
	case worker >= idgen.MaxWorkers:
		return badRequest("worker %d is out of range: 0 to %d", worker, idgen.MaxWorkers-1)
	}
	c.Body = &machine.WorkerLease{Worker: worker, Lease: lease}
	return nil
}

func replyWorker(_ *Service, _ *call, r *machine.Reply) proto.Message {
	x := r.Worker
	return &coorddv1.WorkerReply{Index: r.Index, Worker: x.Worker, TsLo: x.TsLo, TsHi: x.TsHi, Lease: x.Lease, Until: x.Until, Workers: x.Workers}
}

func replyWorkerRelease(_ *Service, _ *call, r *machine.Reply) proto.Message {
	return &coorddv1.WorkerReleaseReply{Index: r.Index}
}

// mostOwners is how many owners a POOL_FULL error names.
const mostOwners = 3

// mainOwners returns the suffix of a POOL_FULL message that names the owners with the most workers.
func mainOwners(v *machine.View, ns, name string) string {
	x, _ := v.Pool(ns, name)
	held := make(map[string]int)
	for i := range x.Slots {
		switch slot := &x.Slots[i]; {
		case !slot.Leased:
		case slot.Owner == "":
			held[fmt.Sprintf("session %d", slot.Session)]++
		default:
			held[document.Quote(slot.Owner)]++
		}
	}
	if len(held) == 0 {
		return ""
	}
	owners := slices.SortedFunc(maps.Keys(held), func(a, b string) int { return cmp.Or(held[b]-held[a], cmp.Compare(a, b)) })
	var parts []string
	for _, owner := range owners[:min(len(owners), mostOwners)] {
		parts = append(parts, fmt.Sprintf("%s holds %d", owner, held[owner]))
	}
	if more := len(owners) - mostOwners; more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return "; main owners: " + strings.Join(parts, ", ")
}

// slotBytes is more than a slot takes in an answer besides its owner, in JSON.
const slotBytes = 192

func pool(x *machine.PoolInfo) *coorddv1.WorkerPool {
	return &coorddv1.WorkerPool{Name: x.Name, Workers: x.Workers, Leased: x.Leased, Restored: x.Restored}
}

func readPool(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	x, ok := v.Pool(q.ns, q.name)
	if !ok {
		return nil, refuse(coorddv1.CodeNotFound, "there is no worker pool %s in namespace %s: its first lease makes it", document.Quote(q.name), q.ns)
	}
	return &coorddv1.WorkerPoolReply{Index: v.Index(), Pool: poolWithSlots(&x, q.maxBytes)}, nil
}

// poolWithSlots shows a pool with its slots. Where their owners have so much to say of themselves that it does not fit into
// a message, the sessions alone are shown.
func poolWithSlots(x *machine.PoolInfo, maxBytes int) *coorddv1.WorkerPool {
	m := pool(x)
	room := maxBytes - 1024
	for i := range x.Slots {
		room -= escapedBytes(x.Slots[i].Owner) + slotBytes
	}
	for i := range x.Slots {
		slot := &x.Slots[i]
		shown := &coorddv1.WorkerSlot{Worker: slot.Worker, Lease: slot.Lease, Floor: slot.Floor, Leased: slot.Leased, Session: slot.Session, Until: slot.Until}
		if room >= 0 {
			shown.Owner = slot.Owner
		}
		m.Slots = append(m.Slots, shown)
	}
	return m
}

func readPools(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	r := q.request.(*coorddv1.WorkerPoolListRequest)
	p, bad := q.page(r.Prefix, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	found := v.Pools(q.ns, p.prefix, p.after, p.size+1)
	m := &coorddv1.WorkerPoolListReply{Index: v.Index()}
	if wall, ok := v.ClockSeen(); ok {
		m.ClockSeen = wallText(wall)
	}
	m.Pools, m.NextPageToken = fill(&p, found, pool, func(x *machine.PoolInfo) string { return x.Name })
	return m, nil
}

func fillAcceptClock(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.WorkerAcceptClockRequest)
	if m.Clock == "" {
		return badRequest("clock is missing: it is the operator's own, as 2006-01-02T15:04:05Z")
	}
	t, err := time.Parse(time.RFC3339Nano, m.Clock)
	if err != nil || t.Before(time.Unix(0, 0)) || t.Year() >= 2262 {
		return badRequest("clock %s is not a time as 2006-01-02T15:04:05Z", document.Quote(m.Clock))
	}
	c.Body = &machine.AcceptClock{Clock: t.UnixNano()}
	return nil
}

func fillWorkerConfirm(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.WorkerConfirmRequest)
	if !m.OldClusterStopped {
		return badRequest("old_cluster_stopped is missing: while the cluster that the backup is of leases workers, this one must not")
	}
	if m.Floor <= 0 {
		return badRequest("floor %d is not a time: it is Unix milliseconds, above all that the old cluster leased", m.Floor)
	}
	c.Body = &machine.WorkerConfirm{Floor: m.Floor}
	return nil
}

func replyAcceptClock(_ *Service, c *call, r *machine.Reply) proto.Message {
	m := &coorddv1.WorkerAcceptClockReply{Index: r.Index}
	if wall, ok := c.view.ClockSeen(); ok {
		m.ClockSeen = wallText(wall)
	}
	return m
}

func replyPool(s *Service, c *call, r *machine.Reply) proto.Message {
	m := &coorddv1.WorkerPoolReply{Index: r.Index}
	if x, ok := c.view.Pool(c.ns, c.name); ok {
		m.Pool = poolWithSlots(&x, s.answerBytes())
	}
	return m
}
