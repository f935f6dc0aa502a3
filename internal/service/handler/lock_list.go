package handler

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
)

func readLocks(op operation, v machine.Reader, r *coorddv1.LockListRequest) (*coorddv1.LockListReply, *coorddv1.Error) {
	if bad := checkMinIndex(v, r.MinIndex); bad != nil {
		return nil, bad
	}
	if r.Order < coorddv1.LockListRequest_NAME || r.Order > coorddv1.LockListRequest_AGE {
		return nil, BadRequest("unknown order %d", r.Order)
	}
	if r.CollapseShards && r.Elections {
		return nil, BadRequest("collapse_shards does not apply to elections")
	}
	order := machine.LockOrder(r.Order)
	selected := r.Prefix
	if r.Elections || order != machine.ByName {
		selected += fmt.Sprintf("\x00%d %t", order, r.Elections)
	}
	p, search, bad := op.searchPage(selected, r.Contains, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	q := machine.LockQuery{
		Namespace: op.ns,
		Prefix:    r.Prefix,
		Elections: r.Elections,
		Order:     order,
		Search:    search,
		Limit:     p.size + 1,
	}
	windowed := search != nil && order != machine.ByName
	place, ok := p.after, true
	if windowed && place != "" {
		q.Window, place, ok = cutWindow(place)
	}
	if ok {
		q.After, ok = lockPlace(order, place)
	}
	if !ok {
		return nil, invalidToken()
	}
	m := &coorddv1.LockListReply{Index: v.Index(), Now: op.now}
	if r.CollapseShards {
		collapsed := collapsedGroups{search: machine.NewSearch(r.Contains)}
		q.Omit = collapsed.hasLock
		if r.PageToken == "" {
			m.ShardLocks = collapsed.count(v, op.ns, r.Prefix, &p)
		}
	}
	found, last := v.SearchLocks(q)
	window := ""
	if windowed {
		window = windowText(machine.NameWindow{After: q.Window.After, Last: last})
	}
	if strings.HasPrefix(r.Prefix, shard.Root) && op.node.Supports(machine.KindShardReport) {
		m.ShardRecords = new(true)
		if r.PageToken == "" && last == "" && len(found) <= p.size {
			m.Digest = new(holdsDigest(found))
			if *m.Digest == r.UnlessDigest {
				return m, nil
			}
		}
	}
	m.Locks, m.NextPageToken = paginate(&p, found,
		func(x *machine.LockInfo) *coorddv1.Lock { return lockMessage(x, op.now) }, func(x *machine.LockInfo) string {
			return window + placeText(order, x)
		})
	if m.NextPageToken == "" && last != "" {
		if windowed {
			last = windowText(machine.NameWindow{After: last})
		}
		m.NextPageToken = p.token(last)
	}
	if m.NextPageToken != "" { // the size limit of a response split the list
		m.Digest = nil
	}
	return m, nil
}

// holdsDigest lets shard workers poll their group's slots without receiving an unchanged list.
func holdsDigest(locks []machine.LockInfo) string {
	data := make([]byte, 0, 64*len(locks))
	for i := range locks {
		l := &locks[i]
		data = append(data, l.Name...)
		data = binary.BigEndian.AppendUint64(data, l.Holds)
		for _, h := range l.Holders {
			data = binary.BigEndian.AppendUint64(data, h.Fence)
			data = strconv.AppendBool(data, h.Delayed)
		}
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:16])
}

// windowText encodes a window for the beginning of a page token; cutWindow is its inverse.
func windowText(w machine.NameWindow) string {
	b := binary.BigEndian.AppendUint16(nil, uint16(len(w.After)))
	return string(binary.BigEndian.AppendUint16(b, uint16(len(w.Last)))) + w.After + w.Last
}

func cutWindow(text string) (w machine.NameWindow, rest string, ok bool) {
	if len(text) < 4 {
		return w, "", false
	}
	after := 4 + int(binary.BigEndian.Uint16([]byte(text[:2])))
	last := after + int(binary.BigEndian.Uint16([]byte(text[2:4])))
	if len(text) < last {
		return w, "", false
	}
	return machine.NameWindow{After: text[4:after], Last: text[after:last]}, text[last:], true
}

// lockPlace decodes the position at which a lock listing continues; placeText is its inverse. For
// ByName, the position is just the name.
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
