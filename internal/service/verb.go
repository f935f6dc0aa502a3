package service

import (
	"slices"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
)

// verb is one thing that clients can ask for. It is a command (fill is set, and reply or compose) or a read (read is set).
type verb struct {
	name  string // as in the subject
	named bool   // a name follows it
	kind  machine.Kind
	// anonymous commands may come without a session.
	anonymous bool
	// noSeq commands have no seq of their own.
	noSeq bool
	// alone verbs do not go into a batch.
	alone bool
	// shows is set where the answer of a command shows what the state is then.
	shows bool

	request func() proto.Message
	// fill checks the request and puts what belongs to this verb alone into the command.
	fill func(l *Limits, m proto.Message, c *machine.Command) *coorddv1.Error
	// reply makes the answer of a command that went well.
	reply func(s *Service, c *call, r *machine.Reply) proto.Message
	// compose is reply for a verb whose answer depends on what was asked too, or can't always be made.
	compose func(asked proto.Message, r *machine.Reply) (proto.Message, *coorddv1.Error)
	// read makes the answer of a read. now is cluster time as well as this node knows it.
	read func(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error)
	// big reads look at a copy, off the applier.
	big bool
	// anyNode reads are answered by one node, whether it leads or not.
	anyNode bool
}

// readQuery is what a read asks for.
type readQuery struct {
	verb, ns, name string
	request        proto.Message
	past           *history
	node           surroundings
	now            int64
	maxBytes       int // of the answer
}

func newOf[T any, P interface {
	*T
	proto.Message
}]() proto.Message {
	return P(new(T))
}

// batchVerb has a way of its own through the service.
var batchVerb = &verb{name: "batch", alone: true, request: newOf[coorddv1.BatchRequest]}

// keepaliveVerb renews a session, alone or beside many others in a batch.
var keepaliveVerb = &verb{name: "session.keepalive", kind: machine.KindSessionKeepalive, noSeq: true,
	request: newOf[coorddv1.SessionKeepaliveRequest], fill: fillNothing, reply: replySession}

// nextVerb gives IDs as texts.
var nextVerb = &verb{name: "id.next", named: true, kind: machine.KindSeqAlloc, anonymous: true,
	request: newOf[coorddv1.IdNextRequest], fill: fillNext, compose: composeNext}

// verbs are the verbs of one command or read each.
var verbs = []*verb{
	{name: "session.open", kind: machine.KindSessionOpen, anonymous: true, noSeq: true, alone: true,
		request: newOf[coorddv1.SessionOpenRequest], fill: fillOpen, reply: replyOpen},
	keepaliveVerb,
	{name: "session.resume", kind: machine.KindSessionResume, noSeq: true, alone: true,
		request: newOf[coorddv1.SessionResumeRequest], fill: fillResume, reply: replySession},
	{name: "session.close", kind: machine.KindSessionClose, noSeq: true,
		request: newOf[coorddv1.SessionCloseRequest], fill: fillNothing, reply: replyClose},

	{name: "session.list", request: newOf[coorddv1.SessionListRequest], read: readSessions, big: true},

	{name: "lock.acquire", named: true, kind: machine.KindLockAcquire,
		request: newOf[coorddv1.LockAcquireRequest], fill: fillAcquire, reply: replyAcquire},
	{name: "lock.take", named: true, kind: machine.KindLockTake, anonymous: true, noSeq: true, alone: true,
		request: newOf[coorddv1.LockTakeRequest], fill: fillTake, reply: replyTake},
	{name: "lock.acquire-all", kind: machine.KindLockAcquireAll,
		request: newOf[coorddv1.LockAcquireAllRequest], fill: fillAcquireAll, reply: replyAcquire},
	{name: "lock.cancel", named: true, kind: machine.KindLockCancel,
		request: newOf[coorddv1.LockCancelRequest], fill: fillCancel, reply: replyCancel},
	{name: "lock.release", named: true, kind: machine.KindLockRelease,
		request: newOf[coorddv1.LockReleaseRequest], fill: fillRelease, reply: replyRelease},
	{name: "lock.hand-over", named: true, kind: machine.KindLockHandOver,
		request: newOf[coorddv1.LockHandOverRequest], fill: fillHandOver, reply: replyHandOver},
	{name: "lock.resize", named: true, kind: machine.KindLockResize,
		request: newOf[coorddv1.LockResizeRequest], fill: fillResize, compose: composeResize},
	{name: "lock.why", named: true, request: newOf[coorddv1.LockWhyRequest], read: readWhy},
	{name: "lock.get", named: true, request: newOf[coorddv1.LockGetRequest], read: readLock},
	{name: "lock.list", request: newOf[coorddv1.LockListRequest], read: readLocks, big: true},
	{name: "lock.changes", request: newOf[coorddv1.LockChangesRequest], read: readChanges, big: true},

	{name: "lock.once", named: true, request: newOf[coorddv1.LockOnceRequest], read: readOnce},
	{name: "lock.done", named: true, kind: machine.KindLockDone,
		request: newOf[coorddv1.LockDoneRequest], fill: fillDone, reply: replyDone},
	{name: "lock.unmark", named: true, kind: machine.KindLockUnmark,
		request: newOf[coorddv1.LockUnmarkRequest], fill: fillUnmark, reply: replyUnmark},
	{name: "lock.marks", request: newOf[coorddv1.LockMarksRequest], read: readMarks, big: true},

	{name: "election.campaign", named: true, kind: machine.KindLockAcquire,
		request: newOf[coorddv1.ElectionCampaignRequest], fill: fillCampaign, reply: replyAcquire},
	{name: "election.observe", named: true, request: newOf[coorddv1.ElectionObserveRequest], read: readLeader},
	{name: "election.proclaim", named: true, kind: machine.KindElectionProclaim,
		request: newOf[coorddv1.ElectionProclaimRequest], fill: fillProclaim, reply: replyProclaim},
	{name: "election.resign", named: true, kind: machine.KindLockRelease,
		request: newOf[coorddv1.LockReleaseRequest], fill: fillRelease, reply: replyRelease},
	{name: "election.hand-over", named: true, kind: machine.KindLockHandOver,
		request: newOf[coorddv1.LockHandOverRequest], fill: fillHandOver, reply: replyHandOver},

	{name: "barrier.wait", named: true, kind: machine.KindBarrierWait,
		request: newOf[coorddv1.BarrierWaitRequest], fill: fillBarrierWait, reply: replyAcquire},
	{name: "latch.set", named: true, kind: machine.KindLatchSet,
		request: newOf[coorddv1.LatchSetRequest], fill: fillLatchSet, reply: replyLatch},
	{name: "latch.count-down", named: true, kind: machine.KindLatchCountDown,
		request: newOf[coorddv1.LatchCountDownRequest], fill: fillLatchCountDown, reply: replyLatch},
	{name: "latch.wait", named: true, kind: machine.KindLatchWait,
		request: newOf[coorddv1.LatchWaitRequest], fill: fillLatchWait, reply: replyAcquire},

	{name: "id.create", named: true, kind: machine.KindSeqCreate,
		request: newOf[coorddv1.SequenceCreateRequest], fill: fillCreate, reply: replySequence},
	{name: "id.alloc", named: true, kind: machine.KindSeqAlloc, anonymous: true,
		request: newOf[coorddv1.SequenceAllocRequest], fill: fillAlloc, reply: replyRange},
	{name: "id.advance", named: true, kind: machine.KindSeqAdvance,
		request: newOf[coorddv1.SequenceAdvanceRequest], fill: fillAdvance, reply: replySequence},
	{name: "id.delete", named: true, kind: machine.KindSeqDelete,
		request: newOf[coorddv1.SequenceRequest], fill: fillNothing, reply: replySequence},
	{name: "id.reserve", named: true, kind: machine.KindSeqReserve,
		request: newOf[coorddv1.SequenceReserveRequest], fill: fillNothing, reply: replyReserve},
	{name: "id.confirm", named: true, kind: machine.KindSeqConfirm,
		request: newOf[coorddv1.SequenceConfirmRequest], fill: fillConfirm, reply: replyConfirm},
	nextVerb,
	{name: "id.inspect", request: newOf[coorddv1.IdInspectRequest], read: readParts, big: true},
	{name: "id.whose", named: true, request: newOf[coorddv1.IdWhoseRequest], read: readWhose, big: true},
	{name: "id.get", named: true, request: newOf[coorddv1.SequenceRequest], read: readSequence},
	{name: "id.list", request: newOf[coorddv1.SequenceListRequest], read: readSequences, big: true},

	{name: "worker.acquire", named: true, kind: machine.KindWorkerAcquire, shows: true,
		request: newOf[coorddv1.WorkerAcquireRequest], fill: fillWorkerAcquire, reply: replyWorker},
	{name: "worker.extend", named: true, kind: machine.KindWorkerExtend,
		request: newOf[coorddv1.WorkerExtendRequest], fill: fillWorkerExtend, reply: replyWorker},
	{name: "worker.release", named: true, kind: machine.KindWorkerRelease,
		request: newOf[coorddv1.WorkerReleaseRequest], fill: fillWorkerRelease, reply: replyWorkerRelease},
	{name: "worker.get", named: true, request: newOf[coorddv1.WorkerPoolRequest], read: readPool, big: true},
	{name: "worker.whose", named: true, request: newOf[coorddv1.WorkerWhoseRequest], read: readWorkerWhose, big: true},
	{name: "worker.list", request: newOf[coorddv1.WorkerPoolListRequest], read: readPools, big: true},
}

// The commands of operators; their subjects are not the clients'.
var forceVerb = &verb{name: "lock.force-release", named: true, kind: machine.KindLockForceRelease, anonymous: true, noSeq: true, alone: true,
	request: newOf[coorddv1.LockForceReleaseRequest], fill: fillForce, reply: replyForce}

var (
	acceptVerb = &verb{name: "worker.accept-clock", kind: machine.KindWorkerAcceptClock, anonymous: true, noSeq: true, alone: true, shows: true,
		request: newOf[coorddv1.WorkerAcceptClockRequest], fill: fillAcceptClock, reply: replyAcceptClock}
	confirmVerb = &verb{name: "worker.confirm", named: true, kind: machine.KindWorkerConfirm, anonymous: true, noSeq: true, alone: true, shows: true,
		request: newOf[coorddv1.WorkerConfirmRequest], fill: fillWorkerConfirm, reply: replyPool}
	operatorVerbs = []*verb{forceVerb, acceptVerb, confirmVerb}
)

// The reads that every node answers from what it has.
var (
	staleGet  = &verb{name: "stale.lock.get", named: true, request: newOf[coorddv1.LockGetRequest], read: readLock, alone: true}
	staleList = &verb{name: "stale.lock.list", request: newOf[coorddv1.LockListRequest], read: readLocks, big: true, alone: true}
)

// opens reports whether a verb opens a session.
func (v *verb) opens() bool {
	return v.kind == machine.KindSessionOpen || v.kind == machine.KindLockTake
}

// answer makes the answer of a command, or the error to send instead.
func (v *verb) answer(s *Service, c *call, name string, asked proto.Message, r *machine.Reply) (proto.Message, *coorddv1.Error) {
	switch {
	case r.Code == machine.CodePoolFull && c.view != nil:
		e := s.errorOf(v, name, r)
		e.Message += mainOwners(c.view, c.ns, name)
		return nil, e
	case r.Code != machine.OK:
		return nil, s.errorOf(v, name, r)
	case v.compose != nil:
		return v.compose(asked, r)
	}
	return v.reply(s, c, r), nil
}

var verbByName = func() map[string]*verb {
	m := make(map[string]*verb, len(verbs))
	for _, v := range verbs {
		m[v.name] = v
	}
	return m
}()

// Verbs returns the names of all verbs that a node answers and counts, for metrics.
func Verbs() []string {
	var names []string
	for _, v := range verbs {
		names = append(names, v.name)
	}
	for _, v := range adminVerbs() {
		names = append(names, v.name)
	}
	for _, v := range slices.Concat(operatorVerbs, anyVerbs) {
		names = append(names, v.name)
	}
	return append(names, batchVerb.name, stampsVerb.name, staleGet.name, staleList.name)
}
