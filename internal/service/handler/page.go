package service

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
)

const (
	defaultPage = 100
	maxPage     = 1000
	// maxShown bounds the holders, and the waiters, that an answer shows of one lock; Lock.holds and Lock.waiting have
	// the true numbers. A shared lock may have as many holders as there are sessions.
	maxShown = 100
	// maxShownBytes bounds each of the two in protobuf: in JSON both together are up to seven times as much, and still
	// fit into a message.
	maxShownBytes = 32 << 10
	// maxShownNames is how many names are shown of a waiter that wants several locks.
	maxShownNames = 16
)

func lockMessage(x *machine.LockInfo, now int64) *coorddv1.Lock {
	m := &coorddv1.Lock{Name: x.Name, State: coorddv1.Lock_HELD, Waiting: x.Waiting, Limit: x.Limit, InUse: x.InUse,
		Holds: x.Holds, Holders: holders(x.Holders, now)}
	switch {
	case len(x.Holders) == 0:
		m.State = coorddv1.Lock_FREE
	case x.Delayed:
		m.State = coorddv1.Lock_DELAYED
		m.DelayedFor = durationOf(max(0, x.Until-now))
	}
	room := maxShownBytes
	for i := range x.Queue[:min(len(x.Queue), maxShown)] {
		w := &x.Queue[i]
		shown := &coorddv1.Waiter{Session: w.Session, Owner: w.Owner, Ticket: w.Ticket, Mode: coorddv1.Mode(w.Mode), Since: w.Since,
			Count: w.Count, Names: w.Names[:min(len(w.Names), maxShownNames)]}
		if room -= proto.Size(shown); room < 0 {
			break
		}
		m.Queue = append(m.Queue, shown)
	}
	return m
}

// holders shows the first holders of a lock.
func holders(all []machine.HolderInfo, now int64) (shown []*coorddv1.Holder) {
	room := maxShownBytes
	for i := range all[:min(len(all), maxShown)] {
		h := holder(&all[i], now)
		if room -= proto.Size(h); room < 0 {
			break
		}
		shown = append(shown, h)
	}
	return shown
}

func readLock(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	if bad := reached(v, minIndex(q.request)); bad != nil {
		return nil, bad
	}
	x, ok := v.Lock(q.ns, q.name)
	if !ok {
		x = machine.LockInfo{Namespace: q.ns, Name: q.name}
	}
	if fence := q.request.(*coorddv1.LockGetRequest).Fence; fence != 0 {
		if h, ok := v.Holder(q.ns, q.name, fence); ok {
			rest := slices.DeleteFunc(x.Holders, func(o machine.HolderInfo) bool { return o.Fence == fence })
			x.Holders = slices.Insert(rest, 0, h)
		}
	}
	return &coorddv1.LockGetReply{Index: v.Index(), Now: q.now, Lock: lockMessage(&x, q.now)}, nil
}

// readLeader shows who leads an election. A leadership that was taken away, and whose lock is only kept from others for
// a while, is none.
func readLeader(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	x, _ := v.Lock(q.ns, q.name)
	m := &coorddv1.ElectionObserveReply{Index: v.Index(), Campaigning: x.Waiting}
	for i := range x.Holders {
		if h := &x.Holders[i]; !h.Delayed {
			m.Leader = &coorddv1.ElectionLeader{Session: h.Session, Owner: h.Owner, Value: h.Value, Fence: h.Fence, Since: h.Since, Metadata: h.Metadata}
			break
		}
	}
	return m, nil
}

// page is a checked part of a listing.
type page struct {
	prefix, after string
	listing       string // see readQuery.listing
	size          int
	room          int // bytes that the answer may still grow
}

// page checks what a request asks of a listing. What is listed has the prefix; a token is good for the listing that
// gave it alone.
func (q *readQuery) page(prefix string, size uint32, token string) (p page, bad *coorddv1.Error) {
	p = page{prefix: prefix, listing: q.listing(prefix), size: int(min(size, maxPage)), room: q.maxBytes - 1024}
	if p.size == 0 {
		p.size = defaultPage
	}
	if token != "" {
		raw, err := base64.RawURLEncoding.Strict().DecodeString(token)
		after, ours := strings.CutPrefix(string(raw), p.listing)
		if err != nil || !ours || after == "" {
			return p, wrongToken()
		}
		p.after = after
	}
	return p, nil
}

func wrongToken() *coorddv1.Error {
	return badRequest("page_token is not one that this listing gave: it goes with the same verb, namespace, prefix and order only")
}

// listing stands for one verb, namespace and prefix at the beginning of a page token. It tells listings apart and keeps
// nobody from making a token up: whoever may list may begin anywhere.
func (q *readQuery) listing(prefix string) string {
	sum := sha256.Sum256([]byte(q.verb + "\x00" + q.ns + "\x00" + prefix))
	return string(sum[:6])
}

// token continues a listing behind the last one that is shown.
func (p *page) token(last string) string {
	return base64.RawURLEncoding.EncodeToString([]byte(p.listing + last))
}

// fits says whether a message still goes into the answer; the first one always does.
func (p *page) fits(m proto.Message, first bool) bool {
	// Written out with their field names in JSON these messages take up to seven times the bytes of protobuf.
	p.room -= 7*proto.Size(m) + 256
	return first || p.room >= 0
}

// fill makes the page of what was found, and the token that continues behind it, which names the last one that is shown.
func fill[T any, M proto.Message](p *page, found []T, show func(*T) M, name func(*T) string) (shown []M, token string) {
	for i := range found {
		m := show(&found[i])
		if len(shown) == p.size || !p.fits(m, len(shown) == 0) {
			return shown, p.token(name(&found[i-1]))
		}
		shown = append(shown, m)
	}
	return shown, ""
}

// lockPlace reads where a list of locks goes on; placeText is the reverse. By name it is the name alone.
func lockPlace(order machine.LockOrder, text string) (after machine.LockPlace, ok bool) {
	if order == machine.ByName || text == "" {
		return machine.LockPlace{Name: text}, true
	}
	if len(text) <= 8 {
		return after, false
	}
	return machine.LockPlace{Rank: binary.BigEndian.Uint64([]byte(text)), Name: text[8:]}, true
}

func placeText(order machine.LockOrder, x *machine.LockInfo) string {
	if order == machine.ByName {
		return x.Name
	}
	return string(binary.BigEndian.AppendUint64(nil, x.Rank)) + x.Name
}

func readLocks(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	if bad := reached(v, minIndex(q.request)); bad != nil {
		return nil, bad
	}
	r := q.request.(*coorddv1.LockListRequest)
	if r.Order < coorddv1.LockListRequest_NAME || r.Order > coorddv1.LockListRequest_AGE {
		return nil, badRequest("order %d is unknown", r.Order)
	}
	order := machine.LockOrder(r.Order)
	selected := r.Prefix
	if r.Elections || order != machine.ByName {
		selected += fmt.Sprintf("\x00%d %t", order, r.Elections)
	}
	p, bad := q.page(selected, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	after, ok := lockPlace(order, p.after)
	if !ok {
		return nil, wrongToken()
	}
	found := v.Locks(machine.LockQuery{Namespace: q.ns, Prefix: r.Prefix, Elections: r.Elections, Order: order, After: after, Limit: p.size + 1})
	m := &coorddv1.LockListReply{Index: v.Index(), Now: q.now}
	m.Locks, m.NextPageToken = fill(&p, found, func(x *machine.LockInfo) *coorddv1.Lock { return lockMessage(x, q.now) },
		func(x *machine.LockInfo) string { return placeText(order, x) })
	return m, nil
}
