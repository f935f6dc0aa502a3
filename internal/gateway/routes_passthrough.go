package gateway

import (
	"context"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/gateway/quota"
	"github.com/coordd/coordd/internal/gateway/rolling"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// overrides holds the fields in which a verb's route differs from the defaults of passThrough.
var overrides = map[*verb.Spec]*route{
	verb.IDGet:    {paramFields: []string{clusterParam}},
	verb.AnyIDGet: {paramFields: []string{clusterParam, "min_index"}},
	verb.TSWindow: {serve: read}, // ignores an Idempotency-Key: a retry only skips timestamps
	verb.Batch:    {serve: batch},

	verb.LockUnmark: {serve: unmark, headers: []string{keyHeader}},
	verb.QuotaSet:   {serve: operate(setQuota)},

	verb.SessionOpen:   {serve: openSession, headers: []string{keyHeader}},
	verb.SessionClose:  {paramFields: []string{"session", "secret", "generation", "seq", clusterParam}},
	verb.SessionResume: {serve: resumeSession, headers: []string{keyHeader}},

	verb.MemberList:     {serve: operate(members), paramFields: noParams},
	verb.MemberState:    {serve: operate(memberState), paramFields: noParams},
	verb.MemberAdd:      {serve: operate(addMember), long: true},
	verb.MemberRemove:   {serve: operate(removeMember), paramFields: noParams},
	verb.MemberReplace:  {serve: operate(replaceMember), long: true},
	verb.MemberPromote:  {long: true},
	verb.LeaderTransfer: {serve: operate(transfer)},

	verb.SnapshotCompact: {serve: operate(compact), long: true},
}

// hasVerb reports whether the cluster is known to have a verb.
func (g *Gateway) hasVerb(v *verb.Spec) bool { return g.cfg.VersionLimit() >= v.Since }

// requireVerb rejects a request that would time out, because the cluster lacks the route's verb. This
// node may lag, so only the leader's response shows that.
func (c *call) requireVerb() error {
	v := c.route.verb
	if !c.route.passesThrough || c.g.hasVerb(v) {
		return nil
	}
	ctx := c.ctx
	if v.ForOperators() {
		ctx = c.g.failFast(ctx)
	}
	return rolling.Require(ctx, c.operator(), v, c.name())
}

func setQuota(
	op *client.Operator, ctx context.Context, _ string, in *coorddv1.QuotaSetRequest,
) (*coorddv1.QuotaSetReply, error) {
	return quota.Set(ctx, op, in)
}

// passThrough returns the route that forwards a request to one verb.
func passThrough(v *verb.Spec) *route {
	r := overrides[v]
	if r == nil {
		r = new(route)
	}
	r.method, r.path, _ = strings.Cut(v.Route, " ")
	r.summary = v.Doc
	r.verb = v
	r.passesThrough = true
	r.in = v.Request
	r.out = v.Reply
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
		r.serve = command
		r.headers = []string{keyHeader}
	case v.Session == verb.Optional:
		r.serve = allocate
		r.headers = []string{keyHeader}
	default:
		r.serve = inSession
	}
	return r
}
