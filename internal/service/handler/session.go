package service

import (
	"strconv"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
)

// readSessions lists sessions by their IDs. Nothing in it proves who owns one: secrets are not in the state at all, and
// their hashes stay there.
func readSessions(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	r := q.request.(*coorddv1.SessionListRequest)
	p, bad := q.page(r.Owner, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	after := uint64(0)
	if p.after != "" {
		id, err := strconv.ParseUint(p.after, 10, 64)
		if err != nil {
			return nil, badRequest("page_token is not one that this listing gave")
		}
		after = id
	}
	found := v.Sessions(q.ns, p.prefix, after, p.size+1)
	m := &coorddv1.SessionListReply{Index: v.Index()}
	m.Sessions, m.NextPageToken = fill(&p, found, func(x *machine.SessionInfo) *coorddv1.SessionInfo {
		return &coorddv1.SessionInfo{Session: x.ID, Owner: x.Owner, Ttl: durationOf(x.TTL), ExpiresIn: durationOf(max(0, x.Deadline-q.now)),
			Generation: x.Generation, Holds: x.Holds, Waits: x.Waits, Metadata: x.Metadata}
	}, func(x *machine.SessionInfo) string { return strconv.FormatUint(x.ID, 10) })
	return m, nil
}
