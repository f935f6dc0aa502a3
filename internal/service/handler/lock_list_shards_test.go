package handler

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func TestLockListCollapsesShardGroups(t *testing.T) {
	t.Parallel()
	names := []string{"a", "shards/eu/m/w", "shards/eu/mail/g/0", "shards/eu/mail/n/0", "shards/eu/s/x",
		"shards/readme", "shards/us/s/0", "tickets/mail"}
	for i := range 3000 {
		names = append(names, fmt.Sprint("shards/eu/mail/s/", i))
	}
	v := manyLocks(t, len(names), func(i int) string { return names[i] })
	op := operation{node: fakeNode{}, verb: verb.LockList, ns: "ns"}
	ordinary := []string{"a", "shards/eu/s/x", "shards/readme", "tickets/mail"}
	type listing struct {
		Locks, Groups []string
		More          uint32
		Requests      int
	}
	for name, tc := range map[string]struct {
		prefix, contains string
		size             uint32
		want             listing
	}{
		"all":          {want: listing{ordinary, []string{"eu=1", "eu/mail=3002", "us=1"}, 0, 1}},
		"small pages":  {size: 2, want: listing{ordinary, []string{"eu=1", "eu/mail=3002"}, 1, 2}},
		"prefix":       {prefix: "shards/eu/mail/s/", want: listing{nil, []string{"eu/mail=3000"}, 0, 1}},
		"other prefix": {prefix: "t", want: listing{[]string{"tickets/mail"}, nil, 0, 1}},
		"group's name": {contains: "MAIL", want: listing{[]string{"tickets/mail"}, []string{"eu/mail=3002"}, 0, 1}},
		"lock's name":  {contains: "mail/s/2999", want: listing{[]string{"shards/eu/mail/s/2999"}, nil, 0, 1}},
	} {
		for order := range coorddv1.LockListRequest_AGE + 1 {
			r := &coorddv1.LockListRequest{CollapseShards: true, Order: order,
				Prefix: tc.prefix, Contains: tc.contains, PageSize: tc.size}
			var got listing
			for got.Requests == 0 || r.PageToken != "" {
				m, bad := readLocks(op, v, r)
				if bad != nil {
					t.Fatalf("%s by %v: readLocks returned %v, want no error", name, order, bad)
				}
				got.Requests++
				for _, l := range m.Locks {
					got.Locks = append(got.Locks, l.Name)
				}
				for _, g := range m.ShardLocks.GetGroups() {
					got.Groups = append(got.Groups, fmt.Sprint(g.Name, "=", g.Locks))
				}
				got.More += m.ShardLocks.GetMoreGroups()
				r.PageToken = m.NextPageToken
			}
			slices.Sort(got.Locks)
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("%s by %v: readLocks returned another listing (-want +got):\n%s", name, order, diff)
			}
		}
	}

	m, bad := readLocks(op, v, new(coorddv1.LockListRequest))
	if bad != nil || m.ShardLocks != nil || len(m.Locks) != defaultPage {
		t.Errorf("readLocks without collapse_shards returned %d locks, %v and error %v, want only %d locks",
			len(m.GetLocks()), m.GetShardLocks(), bad, defaultPage)
	}
	_, bad = readLocks(op, v, &coorddv1.LockListRequest{CollapseShards: true, Elections: true})
	if bad.GetCode() != coorddv1.CodeBadRequest {
		t.Errorf("readLocks with elections returned error %v, want BAD_REQUEST", bad)
	}
}
