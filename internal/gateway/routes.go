package gateway

import (
	"context"
	"net/http"
	"strings"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client"
)

const (
	get    = http.MethodGet
	post   = http.MethodPost
	put    = http.MethodPut
	remove = http.MethodDelete
)

// paged are the parameters of lists, by the names of their fields.
var paged = map[string]string{"page_size": "limit", "page_token": "page"}

// Parameters of a hold of its own.
var (
	lockTerms     = []string{"ttl", "wait", "owner", "limit", "count", "delay", "max_hold", "metadata"}
	campaignTerms = []string{"ttl", "wait", "owner", "value", "delay", "max_hold", "metadata"}
	lockFlags     = map[string]kind{"shared": {flag: true}, "keep_place": {flag: true}}
	waitFlags     = map[string]kind{"keep_place": {flag: true}}
	nothing       = []string{}
)

// streamParams are the parameters of streams that have no request message.
var streamParams = map[string]kind{clusterParam: {}}

// routes are all of them. Each verb of NATS stands behind one; a lock, an election or an ID by one request has a route besides.
var routes = []*route{
	{method: post, path: "/locks/{name}", about: "Take a lock, or wait for it.", verb: "lock.take", in: new(coorddv1.LockTakeRequest), only: lockTerms,
		also: lockFlags, headers: []string{keyHeader}, long: true, example: new(held), serve: take},
	{method: put, path: "/locks/{name}", about: "Renew a lock.", headers: []string{tokenHeader}, example: new(renewed), serve: renewHold},
	{method: remove, path: "/locks/{name}", about: "Release a lock, or give up what the POST with the same key and parameters has or waits for.", in: new(coorddv1.LockTakeRequest), only: lockTerms,
		also: lockFlags, headers: []string{tokenHeader, keyHeader}, example: object{"name": "", "state": ""}, serve: releaseHold},
	{method: get, path: "/locks/{name}", about: "Show a lock: who holds it, and who waits.", verb: "lock.get", in: new(coorddv1.LockGetRequest), out: new(coorddv1.LockGetReply), serve: read},
	{method: get, path: "/locks", about: "List locks.", verb: "lock.list", in: new(coorddv1.LockListRequest), out: new(coorddv1.LockListReply), named: paged, serve: read},
	{method: get, path: "/locks/{name}/events", about: "Stream what happens to a lock or an election.", headers: []string{lastEventHeader}, long: true, answers: "text/event-stream", also: streamParams, serve: lockEvents},
	{method: get, path: "/events", about: "Stream what happens to the locks and elections whose names begin with a prefix.", verb: "lock.changes", in: new(coorddv1.LockChangesRequest),
		only: []string{"prefix", "cluster"}, headers: []string{lastEventHeader}, long: true, answers: "text/event-stream", serve: allEvents},
	{method: get, path: "/locks/{name}/why", about: "Explain why a lock is as it is.", verb: "lock.why", in: new(coorddv1.LockWhyRequest), out: new(coorddv1.LockWhyReply), serve: read},
	{method: post, path: "/locks/{name}/force-release", about: "Take a lock away from its holder.", verb: "lock.force-release", in: new(coorddv1.LockForceReleaseRequest),
		out: new(coorddv1.LockReleaseReply), serve: operate((*client.Operator).ForceRelease)},

	{method: post, path: "/jobs/{name}", about: "Take the lock for the job of a key, unless that is done.", verb: "lock.take", in: new(coorddv1.LockTakeRequest), only: jobTerms,
		also: jobParams, headers: []string{keyHeader}, long: true, example: jobBegun, serve: beginJob},
	{method: put, path: "/jobs/{name}", about: "Renew the lock of a job.", headers: []string{tokenHeader}, example: new(renewed), serve: renewHold},
	{method: post, path: "/jobs/{name}/done", about: "Mark a job as done, and release its lock.", in: new(coorddv1.LockDoneRequest), only: []string{"key", "keep"}, headers: []string{tokenHeader}, example: jobDone, serve: finishJob},
	{method: remove, path: "/jobs/{name}", about: "Release the lock of a job that failed, or give up the POST with the same key and parameters.", in: new(coorddv1.LockTakeRequest), only: jobTerms,
		also: jobParams, headers: []string{tokenHeader, keyHeader}, example: object{"name": "", "state": ""}, serve: abandonJob},
	{method: get, path: "/jobs/{name}", about: "Show who did the job of a key, or is at it.", verb: "lock.once", in: new(coorddv1.LockOnceRequest), out: new(coorddv1.LockOnceReply), serve: read},
	{method: get, path: "/marks", about: "List the marks of jobs that are done.", verb: "lock.marks", in: new(coorddv1.LockMarksRequest), out: new(coorddv1.LockMarksReply), named: paged, serve: read},
	{method: remove, path: "/marks/{name}", about: "Delete the mark of a key, or all of a lock.", verb: "lock.unmark", in: new(coorddv1.LockUnmarkRequest), out: new(coorddv1.LockUnmarkReply), headers: []string{keyHeader}, serve: command},

	{method: post, path: "/elections/{name}", about: "Campaign for a leadership.", verb: "lock.take", in: new(coorddv1.LockTakeRequest), only: campaignTerms, also: waitFlags, headers: []string{keyHeader}, long: true, example: new(held), serve: take},
	{method: put, path: "/elections/{name}", about: "Renew a leadership, and proclaim another value.", in: new(coorddv1.ElectionProclaimRequest), only: []string{"value"}, headers: []string{tokenHeader}, example: new(renewed), serve: renewHold},
	{method: remove, path: "/elections/{name}", about: "Resign, or give up the campaign with the same key and parameters.", in: new(coorddv1.LockTakeRequest), only: campaignTerms, also: waitFlags, headers: []string{tokenHeader, keyHeader}, example: object{"name": "", "state": ""}, serve: releaseHold},
	{method: get, path: "/elections", about: "List elections.", verb: "lock.list", in: new(coorddv1.LockListRequest), only: []string{"prefix", "page_size", "page_token", "order", "cluster"}, out: new(coorddv1.LockListReply), named: paged, serve: elections},
	{method: get, path: "/elections/{name}/events", about: "Stream what happens to an election.", headers: []string{lastEventHeader}, long: true, answers: "text/event-stream", also: streamParams, serve: lockEvents},
	{method: get, path: "/elections/{name}", about: "Show who leads.", verb: "election.observe", in: new(coorddv1.ElectionObserveRequest), out: new(coorddv1.ElectionObserveReply), serve: read},

	{method: post, path: "/ids", about: "Draw IDs.", verb: "id.next", in: new(coorddv1.IdNextRequest), only: []string{"count", "format"},
		also: map[string]kind{"seq": {}, "pool": {}}, headers: []string{keyHeader}, example: &drawn{IDs: []string{""}}, serve: drawIDs},
	{method: get, path: "/ids/{id}", about: "Show what an ID is made of, and who got it.", verb: "id.inspect", in: new(coorddv1.IdInspectRequest), out: new(coorddv1.IdInspectReply), serve: read},
	{method: post, path: "/timestamps", about: "Draw timestamps, each greater than all before.", verb: "ts.window", in: new(coorddv1.TimestampRequest), out: new(coorddv1.TimestampReply), serve: drawTimestamps},

	{method: get, path: "/sequences", about: "List sequences.", verb: "id.list", in: new(coorddv1.SequenceListRequest), out: new(coorddv1.SequenceListReply), named: paged, serve: read},
	{method: get, path: "/sequences/{name}", about: "Show a sequence.", verb: "id.get", in: new(coorddv1.SequenceRequest), only: []string{"cluster"}, out: new(coorddv1.SequenceReply), serve: read},
	{method: post, path: "/sequences/{name}", about: "Make a sequence.", verb: "id.create", in: new(coorddv1.SequenceCreateRequest), out: new(coorddv1.SequenceReply), headers: []string{keyHeader}, serve: command},
	{method: remove, path: "/sequences/{name}", about: "Delete a sequence.", verb: "id.delete", in: new(coorddv1.SequenceRequest), out: new(coorddv1.SequenceReply), headers: []string{keyHeader}, serve: command},
	{method: post, path: "/sequences/{name}/alloc", about: "Take a range of numbers.", verb: "id.alloc", in: new(coorddv1.SequenceAllocRequest), out: new(coorddv1.SequenceAllocReply), headers: []string{keyHeader}, serve: draw},
	{method: post, path: "/sequences/{name}/next", about: "Draw IDs of a sequence.", verb: "id.next", in: new(coorddv1.IdNextRequest), out: new(coorddv1.IdNextReply), headers: []string{keyHeader}, serve: draw},
	{method: post, path: "/sequences/{name}/advance", about: "Move a sequence forward.", verb: "id.advance", in: new(coorddv1.SequenceAdvanceRequest), out: new(coorddv1.SequenceReply), headers: []string{keyHeader}, serve: command},
	{method: post, path: "/sequences/{name}/reserve", about: "Reserve a number of a sequence without gaps, in a session.", verb: "id.reserve", in: new(coorddv1.SequenceReserveRequest), out: new(coorddv1.SequenceReserveReply), serve: inSession},
	{method: post, path: "/sequences/{name}/confirm", about: "Confirm a reserved number, or give it back.", verb: "id.confirm", in: new(coorddv1.SequenceConfirmRequest), out: new(coorddv1.SequenceConfirmReply), serve: inSession},
	{method: get, path: "/sequences/{name}/whose", about: "Show who got a number.", verb: "id.whose", in: new(coorddv1.IdWhoseRequest), out: new(coorddv1.IdWhoseReply), serve: read},

	{method: get, path: "/sessions", about: "List sessions.", verb: "session.list", in: new(coorddv1.SessionListRequest), out: new(coorddv1.SessionListReply), named: paged, serve: read},
	{method: post, path: "/sessions", about: "Open a session, for several locks and for commands that are executed once.", verb: "session.open", in: new(coorddv1.SessionOpenRequest), out: new(coorddv1.SessionOpenReply), headers: []string{keyHeader}, serve: openSession},
	{method: put, path: "/sessions/{session}", about: "Renew a session.", verb: "session.keepalive", in: new(coorddv1.SessionKeepaliveRequest), out: new(coorddv1.SessionReply), serve: inSession},
	{method: remove, path: "/sessions/{session}", about: "Close a session, and release all that it holds.", verb: "session.close", in: new(coorddv1.SessionCloseRequest), out: new(coorddv1.SessionCloseReply), serve: inSession},
	{method: get, path: "/sessions/{session}/events", about: "Stream the events of a session: grants, losses and ended waits.", long: true, answers: "text/event-stream", headers: []string{lastEventHeader}, also: streamParams, serve: sessionEvents},
	{method: post, path: "/sessions/{session}/resume", about: "Take a session over from another process.", verb: "session.resume", in: new(coorddv1.SessionResumeRequest), out: new(coorddv1.SessionReply), headers: []string{keyHeader}, serve: resumeSession},

	{method: post, path: "/locks/{name}/acquire", about: "Acquire a lock in a session.", verb: "lock.acquire", in: new(coorddv1.LockAcquireRequest), out: new(coorddv1.LockAcquireReply), serve: inSession},
	{method: post, path: "/locks", about: "Acquire several locks at once, in a session.", verb: "lock.acquire-all", in: new(coorddv1.LockAcquireAllRequest), out: new(coorddv1.LockAcquireReply), serve: inSession},
	{method: post, path: "/locks/{name}/cancel", about: "Leave a queue.", verb: "lock.cancel", in: new(coorddv1.LockCancelRequest), out: new(coorddv1.LockCancelReply), serve: inSession},
	{method: post, path: "/locks/{name}/release", about: "Release a lock of a session.", verb: "lock.release", in: new(coorddv1.LockReleaseRequest), out: new(coorddv1.LockReleaseReply), serve: inSession},
	{method: post, path: "/locks/{name}/done", about: "Release a lock of a session, and mark a job as done.", verb: "lock.done", in: new(coorddv1.LockDoneRequest), out: new(coorddv1.LockDoneReply), serve: inSession},
	{method: post, path: "/locks/{name}/hand-over", about: "Give a lock to one who waits, or ask for it.", verb: "lock.hand-over", in: new(coorddv1.LockHandOverRequest), out: new(coorddv1.LockHandOverReply), serve: inSession},
	{method: post, path: "/locks/{name}/resize", about: "Give a semaphore another limit.", verb: "lock.resize", in: new(coorddv1.LockResizeRequest), out: new(coorddv1.LockResizeReply), headers: []string{keyHeader}, serve: command},

	{method: post, path: "/elections/{name}/campaign", about: "Campaign in a session.", verb: "election.campaign", in: new(coorddv1.ElectionCampaignRequest), out: new(coorddv1.LockAcquireReply), serve: inSession},
	{method: post, path: "/elections/{name}/proclaim", about: "Proclaim another value, in a session.", verb: "election.proclaim", in: new(coorddv1.ElectionProclaimRequest), out: new(coorddv1.ElectionProclaimReply), serve: inSession},
	{method: post, path: "/elections/{name}/resign", about: "Resign, in a session.", verb: "election.resign", in: new(coorddv1.LockReleaseRequest), out: new(coorddv1.LockReleaseReply), serve: inSession},
	{method: post, path: "/elections/{name}/hand-over", about: "Hand a leadership over, or ask for it.", verb: "election.hand-over", in: new(coorddv1.LockHandOverRequest), out: new(coorddv1.LockHandOverReply), serve: inSession},

	{method: post, path: "/barriers/{name}/wait", about: "Wait at a barrier, in a session.", verb: "barrier.wait", in: new(coorddv1.BarrierWaitRequest), out: new(coorddv1.LockAcquireReply), serve: inSession},
	{method: post, path: "/latches/{name}/wait", about: "Wait for a latch, in a session.", verb: "latch.wait", in: new(coorddv1.LatchWaitRequest), out: new(coorddv1.LockAcquireReply), serve: inSession},
	{method: post, path: "/latches/{name}/set", about: "Make a latch, or set its count.", verb: "latch.set", in: new(coorddv1.LatchSetRequest), out: new(coorddv1.LatchReply), headers: []string{keyHeader}, serve: command},
	{method: post, path: "/latches/{name}/count-down", about: "Take from a latch's count.", verb: "latch.count-down", in: new(coorddv1.LatchCountDownRequest), out: new(coorddv1.LatchReply), headers: []string{keyHeader}, serve: command},

	{method: get, path: "/workers", about: "List worker pools.", verb: "worker.list", in: new(coorddv1.WorkerPoolListRequest), out: new(coorddv1.WorkerPoolListReply), named: paged, serve: read},
	{method: get, path: "/workers/{pool}", about: "Show a worker pool.", verb: "worker.get", in: new(coorddv1.WorkerPoolRequest), out: new(coorddv1.WorkerPoolReply), serve: read},
	{method: get, path: "/workers/{pool}/whose", about: "Show who had a worker at a time.", verb: "worker.whose", in: new(coorddv1.WorkerWhoseRequest), out: new(coorddv1.IdWhoseReply), serve: read},
	{method: post, path: "/workers/{pool}/acquire", about: "Lease a worker.", verb: "worker.acquire", in: new(coorddv1.WorkerAcquireRequest), out: new(coorddv1.WorkerReply), headers: []string{keyHeader}, serve: command},
	{method: post, path: "/workers/{pool}/extend", about: "Get the next window of a lease.", verb: "worker.extend", in: new(coorddv1.WorkerExtendRequest), out: new(coorddv1.WorkerReply), headers: []string{keyHeader}, serve: command},
	{method: post, path: "/workers/{pool}/release", about: "Give a worker back.", verb: "worker.release", in: new(coorddv1.WorkerReleaseRequest), out: new(coorddv1.WorkerReleaseReply), headers: []string{keyHeader}, serve: command},
	{method: post, path: "/workers/{pool}/confirm", about: "Let a restored pool lease again.", verb: "worker.confirm", in: new(coorddv1.WorkerConfirmRequest), out: new(coorddv1.WorkerPoolReply), serve: operate(confirmPool)},
	{method: post, path: "/clock/accept", about: "Say that the leader's clock is right.", verb: "worker.accept-clock", in: new(coorddv1.WorkerAcceptClockRequest), out: new(coorddv1.WorkerAcceptClockReply), serve: operate(acceptClock)},

	{method: post, path: "/batch", about: "Execute several commands of a session, in one entry of the log.", verb: "batch", in: new(coorddv1.BatchRequest), out: new(coorddv1.BatchReply), serve: batch},

	{method: get, path: "/any/locks", about: "List locks at any node: linearizably, or as of min_index at least.", verb: "any.lock.list", in: new(coorddv1.LockListRequest), out: new(coorddv1.LockListReply), named: paged, serve: readHere},
	{method: get, path: "/any/locks/{name}", about: "Show a lock at any node.", verb: "any.lock.get", in: new(coorddv1.LockGetRequest), out: new(coorddv1.LockGetReply), serve: readHere},
	{method: get, path: "/any/sequences/{name}", about: "Show a sequence at any node.", verb: "any.id.get", in: new(coorddv1.SequenceRequest), only: []string{"cluster", "min_index"}, out: new(coorddv1.SequenceReply), serve: readHere},
	{method: get, path: "/stale/locks", about: "List locks as this or another node has them, also without a leader.", verb: "stale.lock.list", in: new(coorddv1.LockListRequest), out: new(coorddv1.LockListReply), named: paged, serve: read},
	{method: get, path: "/stale/locks/{name}", about: "Show a lock in the same way.", verb: "stale.lock.get", in: new(coorddv1.LockGetRequest), out: new(coorddv1.LockGetReply), serve: read},

	{method: get, path: "/status", about: "Show every node, as coordd status does.", example: object{"cluster": new(coorddv1.ClusterInfo), "nodes": []any{new(coorddv1.NodeStatus)}, "active": []any{""}, "proposed": []string(nil)}, serve: clusterStatus},
	{method: get, path: "/activity", about: "Show locks a second and commit times of the last minutes.", out: new(coorddv1.Activity), serve: activity},
	{method: get, path: "/nodes/{name}/status", about: "Show one node.", in: new(coorddv1.StatusRequest), only: nothing, out: new(coorddv1.NodeStatus), serve: operate(nodeStatus)},
	{method: get, path: "/members", about: "List the members.", verb: "member.list", in: new(coorddv1.MemberListRequest), only: nothing, out: new(coorddv1.MemberListReply), serve: operate(members)},
	{method: get, path: "/members/state", about: "Show who leads, and which members are reachable and ready.", verb: "member.state", in: new(coorddv1.MemberListRequest), only: nothing, out: new(coorddv1.MemberEvent), serve: operate(stateOfMembers)},
	{method: get, path: "/members/events", about: "Stream who leads, joins, leaves and becomes ready.", long: true, answers: "text/event-stream", also: streamParams, serve: memberEvents},
	{method: post, path: "/members", about: "Add a member.", verb: "member.add", in: new(coorddv1.MemberAddRequest), out: new(coorddv1.MemberReply), long: true, serve: operate(addMember)},
	{method: remove, path: "/members/{name}", about: "Remove a member.", verb: "member.remove", in: new(coorddv1.MemberRequest), only: nothing, out: new(coorddv1.MemberReply), serve: operate(removeMember)},
	{method: post, path: "/members/{name}/replace", about: "Let a member come back with an empty data directory.", verb: "member.replace", in: new(coorddv1.MemberReplaceRequest), out: new(coorddv1.MemberReply), long: true, serve: operate(replaceMember)},
	{method: post, path: "/members/{name}/promote", about: "Make a learner a voter.", verb: "member.promote", in: new(coorddv1.MemberRequest), out: new(coorddv1.MemberReply), long: true, serve: operate(promoteMember)},
	{method: post, path: "/members/{name}/standby", about: "Keep a member from leading, or let it lead again.", verb: "member.standby", in: new(coorddv1.MemberStandbyRequest), out: new(coorddv1.MemberReply), serve: operate(standby)},
	{method: get, path: "/snapshot", about: "Download a snapshot as of now, for coordd snapshot restore.", verb: "snapshot.save", long: true, answers: "application/octet-stream", serve: saveSnapshot},
	{method: post, path: "/leader/transfer", about: "Hand the leadership to another member.", verb: "leader.transfer", in: new(coorddv1.LeaderTransferRequest), out: new(coorddv1.LeaderTransferReply), serve: operate(transfer)},
}

func init() {
	routes = append(routes, &route{method: get, path: "/openapi.json", about: "This description.", public: true, example: object{"openapi": "3.0.3"}, serve: describe})
	for _, r := range routes {
		r.pattern = strings.Split(r.path[1:], "/")
	}
}

func members(op *client.Operator, ctx context.Context, _ string, _ *coorddv1.MemberListRequest) (*coorddv1.MemberListReply, error) {
	return op.Members(ctx)
}

func addMember(op *client.Operator, ctx context.Context, _ string, in *coorddv1.MemberAddRequest) (*coorddv1.MemberReply, error) {
	return op.AddMember(ctx, in)
}

func removeMember(op *client.Operator, ctx context.Context, _ string, in *coorddv1.MemberRequest) (*coorddv1.MemberReply, error) {
	return op.RemoveMember(ctx, in.GetName())
}

func replaceMember(op *client.Operator, ctx context.Context, _ string, in *coorddv1.MemberReplaceRequest) (*coorddv1.MemberReply, error) {
	return op.ReplaceMember(ctx, in)
}

func promoteMember(op *client.Operator, ctx context.Context, _ string, in *coorddv1.MemberRequest) (*coorddv1.MemberReply, error) {
	out := new(coorddv1.MemberReply)
	return out, op.Do(ctx, "member.promote", "", in, out)
}

func standby(op *client.Operator, ctx context.Context, _ string, in *coorddv1.MemberStandbyRequest) (*coorddv1.MemberReply, error) {
	out := new(coorddv1.MemberReply)
	return out, op.Do(ctx, "member.standby", "", in, out)
}

func transfer(op *client.Operator, ctx context.Context, _ string, in *coorddv1.LeaderTransferRequest) (*coorddv1.LeaderTransferReply, error) {
	if in.GetCluster() != "" { // TransferLeadership cannot pass the cluster on
		if err := op.Do(ctx, memberList, "", &coorddv1.MemberListRequest{Cluster: in.GetCluster()}, new(coorddv1.MemberListReply)); err != nil {
			return nil, err
		}
	}
	return op.TransferLeadership(ctx, in.GetTo())
}

func confirmPool(op *client.Operator, ctx context.Context, pool string, in *coorddv1.WorkerConfirmRequest) (*coorddv1.WorkerPoolReply, error) {
	out := new(coorddv1.WorkerPoolReply)
	return out, op.Do(ctx, "worker.confirm", pool, in, out)
}

func acceptClock(op *client.Operator, ctx context.Context, _ string, in *coorddv1.WorkerAcceptClockRequest) (*coorddv1.WorkerAcceptClockReply, error) {
	out := new(coorddv1.WorkerAcceptClockReply)
	return out, op.Do(ctx, "worker.accept-clock", "", in, out)
}
