package handler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/idgen"
)

func init() {
	bindCommand(verb.WorkerAcquire, machine.KindWorkerAcquire, buildWorkerAcquire, replyWorker).withView()
	bindCommand(verb.WorkerExtend, machine.KindWorkerExtend, buildWorkerExtend, replyWorker)
	bindCommand(verb.WorkerRelease, machine.KindWorkerRelease, buildWorkerRelease, replyWorkerRelease)
	bindCommand(verb.WorkerAcceptClock, machine.KindWorkerAcceptClock, buildAcceptClock, replyAcceptClock).withView()
	bindCommand(verb.WorkerConfirm, machine.KindWorkerConfirm, buildWorkerConfirm, replyPool).withView()
	bindScan(verb.WorkerGet, readPool)
	bindScan(verb.WorkerList, readPools)
	bindScan(verb.WorkerWhose, readWorkerWhose)
}

const (
	shortestWindow = time.Duration(idgen.MinWindow)
	longestWindow  = time.Duration(idgen.MaxWindow)
)

func buildWorkerAcquire(_ operation, m *coorddv1.WorkerAcquireRequest) (machine.Body, *coorddv1.Error) {
	window, bad := Duration("window", m.Window, 0)
	switch {
	case bad != nil:
		return nil, bad
	case m.Window != nil && (window < shortestWindow || window > longestWindow):
		return nil, BadRequest("invalid window %v: must be between %v and %v", window, shortestWindow, longestWindow)
	case m.Workers > idgen.MaxWorkers:
		return nil, BadRequest("invalid workers %d: must be between 1 and %d", m.Workers, idgen.MaxWorkers)
	}
	first, bad := Duration("first_window", m.FirstWindow, 0)
	if bad != nil {
		return nil, bad
	}
	if maxFirst := cmp.Or(window, time.Duration(idgen.DefaultWindow)); m.FirstWindow != nil &&
		(first < time.Millisecond || first > maxFirst) {
		return nil, BadRequest("invalid first_window %v: must be between %v and the window (%v)",
			first, time.Millisecond, maxFirst)
	}
	return &machine.WorkerAcquire{Workers: m.Workers, Window: int64(window), First: int64(first)}, nil
}

func buildWorkerExtend(_ operation, m *coorddv1.WorkerExtendRequest) (machine.Body, *coorddv1.Error) {
	return workerLease(m.Worker, m.Lease, 0)
}

func buildWorkerRelease(_ operation, m *coorddv1.WorkerReleaseRequest) (machine.Body, *coorddv1.Error) {
	// Reject values that are not Unix milliseconds, because they could release a time range that
	// was already used.
	if m.UnusedFrom != 0 && (m.UnusedFrom < idgen.Epoch || m.UnusedFrom > idgen.LastMilli+1) {
		return nil, BadRequest("invalid unused_from %d: must be between %d and %d (Unix milliseconds)",
			m.UnusedFrom, idgen.Epoch, idgen.LastMilli+1)
	}
	return workerLease(m.Worker, m.Lease, m.UnusedFrom)
}

func workerLease(worker uint32, lease uint64, unusedFrom int64) (machine.Body, *coorddv1.Error) {
	switch {
	case lease == 0:
		return nil, BadRequest("lease is required; use the lease from the worker.acquire response")
	case worker >= idgen.MaxWorkers:
		return nil, BadRequest("invalid worker %d: must be between 0 and %d", worker, idgen.MaxWorkers-1)
	}
	return &machine.WorkerLease{Worker: worker, Lease: lease, UnusedFrom: unusedFrom}, nil
}

func replyWorker(_ operation, r *machine.Reply) *coorddv1.WorkerReply {
	x := r.Worker
	return &coorddv1.WorkerReply{
		Index:   r.Index,
		Worker:  x.Worker,
		TsLo:    x.TsLo,
		TsHi:    x.TsHi,
		Lease:   x.Lease,
		Until:   x.Until,
		Workers: x.Workers,
	}
}

func replyWorkerRelease(_ operation, r *machine.Reply) *coorddv1.WorkerReleaseReply {
	return &coorddv1.WorkerReleaseReply{Index: r.Index}
}

// maxListedOwners is the maximum number of owners listed in a POOL_FULL error.
const maxListedOwners = 3

// topOwners returns the suffix of a POOL_FULL message that names the owners with the most workers.
func topOwners(v machine.Reader, ns, name string) string {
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
	owners := slices.SortedFunc(maps.Keys(held), func(a, b string) int {
		return cmp.Or(held[b]-held[a], cmp.Compare(a, b))
	})
	var parts []string
	for _, owner := range owners[:min(len(owners), maxListedOwners)] {
		parts = append(parts, fmt.Sprintf("%s holds %d", owner, held[owner]))
	}
	if more := len(owners) - maxListedOwners; more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return "; main owners: " + strings.Join(parts, ", ")
}

// slotBytes is an upper bound on the JSON size of a slot, excluding its owner.
const slotBytes = 192

func pool(x *machine.PoolInfo) *coorddv1.WorkerPool {
	return &coorddv1.WorkerPool{Name: x.Name, Workers: x.Workers, Leased: x.Leased, Restored: x.Restored}
}

func readPool(op operation, v machine.Reader, _ *coorddv1.WorkerPoolRequest) (*coorddv1.WorkerPoolReply, *coorddv1.Error) {
	x, ok := v.Pool(op.ns, op.name)
	if !ok {
		return nil, Errorf(coorddv1.CodeNotFound,
			"worker pool %s not found in namespace %s; a pool is created when its first worker ID is leased",
			document.Quote(op.name), op.ns)
	}
	return &coorddv1.WorkerPoolReply{Index: v.Index(), Pool: poolWithSlots(&x, op.node.MaxResponseBytes())}, nil
}

// poolWithSlots converts a pool and its slots. It omits the owners if they would make the message
// too large.
func poolWithSlots(x *machine.PoolInfo, maxBytes int) *coorddv1.WorkerPool {
	m := pool(x)
	bytesLeft := maxBytes - 1024
	for i := range x.Slots {
		bytesLeft -= escapedBytes(x.Slots[i].Owner) + slotBytes
	}
	for i := range x.Slots {
		slot := &x.Slots[i]
		shown := &coorddv1.WorkerSlot{
			Worker:  slot.Worker,
			Lease:   slot.Lease,
			Floor:   slot.Floor,
			Leased:  slot.Leased,
			Session: slot.Session,
			Until:   slot.Until,
		}
		if bytesLeft >= 0 {
			shown.Owner = slot.Owner
		}
		m.Slots = append(m.Slots, shown)
	}
	return m
}

func readPools(
	op operation, v machine.Reader, r *coorddv1.WorkerPoolListRequest,
) (*coorddv1.WorkerPoolListReply, *coorddv1.Error) {
	p, bad := op.page(r.Prefix, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	found := v.Pools(op.ns, p.prefix, p.after, p.size+1)
	m := &coorddv1.WorkerPoolListReply{Index: v.Index()}
	if wall, ok := v.ClockSeen(); ok {
		m.ClockSeen = wallText(wall)
	}
	m.Pools, m.NextPageToken = paginate(&p, found, pool, func(x *machine.PoolInfo) string { return x.Name })
	return m, nil
}

func buildAcceptClock(_ operation, m *coorddv1.WorkerAcceptClockRequest) (machine.Body, *coorddv1.Error) {
	clock, bad := parseCallerClock(m.Clock)
	if bad != nil {
		return nil, bad
	}
	return &machine.AcceptClock{Clock: clock}, nil
}

// parseCallerClock converts the clock field of a request to Unix nanoseconds.
func parseCallerClock(text string) (int64, *coorddv1.Error) {
	if text == "" {
		return 0, BadRequest("clock is required; pass your current time in RFC 3339 format, " +
			"such as 2006-01-02T15:04:05Z")
	}
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || t.Before(time.Unix(0, 0)) || t.Year() >= 2262 {
		return 0, BadRequest("invalid clock %s: must be an RFC 3339 time such as 2006-01-02T15:04:05Z",
			document.Quote(text))
	}
	return t.UnixNano(), nil
}

func buildWorkerConfirm(_ operation, m *coorddv1.WorkerConfirmRequest) (machine.Body, *coorddv1.Error) {
	if !m.OldClusterStopped {
		return nil, BadRequest("old_cluster_stopped is required: " +
			"this cluster must not lease worker IDs while the backup's source cluster is still running")
	}
	if m.Floor <= 0 {
		return nil, BadRequest("invalid floor %d: must be a time in Unix milliseconds, "+
			"later than any that the old cluster leased", m.Floor)
	}
	return &machine.WorkerConfirm{Floor: m.Floor}, nil
}

func replyAcceptClock(op operation, r *machine.Reply) *coorddv1.WorkerAcceptClockReply {
	m := &coorddv1.WorkerAcceptClockReply{Index: r.Index}
	if wall, ok := op.view.ClockSeen(); ok {
		m.ClockSeen = wallText(wall)
	}
	return m
}

func replyPool(op operation, r *machine.Reply) *coorddv1.WorkerPoolReply {
	m := &coorddv1.WorkerPoolReply{Index: r.Index}
	if x, ok := op.view.Pool(op.ns, op.name); ok {
		m.Pool = poolWithSlots(&x, op.node.MaxResponseBytes())
	}
	return m
}

// readWorkerWhose looks up the holder of a worker ID at a given time.
func readWorkerWhose(
	op operation, v machine.Reader, r *coorddv1.WorkerWhoseRequest,
) (*coorddv1.IdWhoseReply, *coorddv1.Error) {
	return &coorddv1.IdWhoseReply{
		Index:  v.Index(),
		Origin: origin(v.WhoseWorker(op.ns, op.name, r.Worker, r.Timestamp)),
	}, nil
}
