package gateway

import (
	"strings"

	"github.com/coordd/coordd/internal/verb"
)

// overrides holds the fields in which a verb's route differs from the defaults of passThrough.
var overrides = map[*verb.Spec]*route{
	verb.IDGet:    {only: []string{clusterParam}},
	verb.AnyIDGet: {only: []string{clusterParam, "min_index"}},
	verb.TSWindow: {serve: drawTimestamps},
	verb.Batch:    {serve: batch},

	verb.SessionOpen:   {serve: openSession, headers: []string{keyHeader}},
	verb.SessionClose:  {only: []string{"session", "secret", "generation", "seq", clusterParam}},
	verb.SessionResume: {serve: resumeSession, headers: []string{keyHeader}},

	verb.MemberList:     {serve: operate(members), only: noParams},
	verb.MemberState:    {serve: operate(memberState), only: noParams},
	verb.MemberAdd:      {serve: operate(addMember), long: true},
	verb.MemberRemove:   {serve: operate(removeMember), only: noParams},
	verb.MemberReplace:  {serve: operate(replaceMember), long: true},
	verb.MemberPromote:  {long: true},
	verb.LeaderTransfer: {serve: operate(transfer)},

	verb.SnapshotCompact: {serve: operate(compact), long: true},
}

// passThrough returns the route that forwards a request to one verb.
func passThrough(v *verb.Spec) *route {
	r := overrides[v]
	if r == nil {
		r = new(route)
	}
	r.method, r.path, _ = strings.Cut(v.Route, " ")
	r.summary, r.verb, r.in, r.out = v.Doc, v, v.Request, v.Reply
	if field(v.Request, "page_token") != nil {
		r.renamed = paged
	}
	switch {
	case r.serve != nil:
	case v.ForOperators():
		r.serve = operatorRequest
	case v.Scope == verb.AnyNode:
		r.serve = readAtAnyNode
	case v.Access == verb.Read:
		r.serve = read
	case v.Session == verb.Temporary:
		r.serve, r.headers = command, []string{keyHeader}
	case v.Session == verb.Optional:
		r.serve, r.headers = draw, []string{keyHeader}
	default:
		r.serve = inSession
	}
	return r
}
