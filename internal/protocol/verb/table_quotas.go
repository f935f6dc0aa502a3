package verb

import pb "github.com/coordd/coordd/api/coordd/v1"

// Quotas.
var (
	QuotaGet = add(Spec{
		Name: "quota.get", Access: Read,
		Request: new(pb.QuotaGetRequest), Reply: new(pb.QuotaGetReply),
		Route: "GET /quota",
		Doc:   "Get a namespace's usage and limits.",
	})
	QuotaList = add(Spec{
		Name: "quota.list", Scope: Admin, Access: Read,
		Request: new(pb.QuotaListRequest), Reply: new(pb.QuotaListReply),
		Route: "GET /quotas",
		Doc:   "List the usage and limits of all namespaces.",
	})
	QuotaSet = add(Spec{
		Name: "quota.set", Scope: Operator, Access: Write, Audit: true,
		Request: new(pb.QuotaSetRequest), Reply: new(pb.QuotaSetReply),
		Route: "POST /quotas/{namespace}",
		Doc:   "Set or reset the quota of a namespace, or the default quota.",
	})
)
