package verb

import pb "github.com/coordd/coordd/api/coordd/v1"

// FenceAdvance raises the fencing counter, which all namespaces share.
var FenceAdvance = add(Spec{
	Name: "fence.advance", Scope: Operator, Access: Write, Audit: true,
	Request: new(pb.FenceAdvanceRequest), Reply: new(pb.FenceAdvanceReply),
	Route: "POST /fence/advance",
	Doc:   "Make all later fencing tokens greater than a value.",
})
