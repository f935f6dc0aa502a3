package client

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Operator provides cluster administration and raw protocol requests. It uses the protobuf messages
// of package coorddv1, which docs/protocol.md describes. Requests are retried until they get a
// response or the client timeout expires, and errors are the same as in the rest of this package.
//
// If a command fails and any attempt may have been executed, the error matches [ErrOutcomeUnknown].
// Check for that first: every other error means that the command had no effect.
//
// Administrative requests, such as membership changes and forced releases, require permission to
// publish to coord.as.v1.<user>.> or coord.admin.v1.>. Audited requests prefer the first subject,
// which identifies the user in the audit log.
//
// Five methods send an arbitrary verb, which is a request type such as lock.get. Choose by the
// session that the request needs:
//
//   - [Operator.Ask]: no session. Use it for reads and for allocating IDs.
//   - [Operator.Repeat]: a session that you manage yourself. Use it for idempotent requests in
//     which you set the session and sequence number, or a nonce.
//   - [Operator.Execute]: the client's default session. Use it for commands, such as id.create,
//     that must execute at most once.
//   - [Operator.ExecuteIn]: a session that another process owns. Use it to act on that session's
//     locks or reservations.
//   - [Operator.Do]: no session, on an administrative subject. Use it for verbs such as
//     member.list and lock.force-release.
type Operator struct {
	c   *Client
	cfg config // the client's configuration, possibly with another namespace
}

// Operator returns the client's administrative and raw request API. It sends no request.
func (c *Client) Operator() *Operator { return &Operator{c, c.cfg} }

// In returns an Operator for another namespace that shares the same connection.
func (o *Operator) In(namespace string) (*Operator, error) {
	if err := subjects.CheckNamespace(namespace); err != nil {
		return nil, localError(coorddv1.CodeBadName, "namespace %v", err)
	}
	in := *o
	in.cfg.namespace = namespace
	return &in, nil
}

// resolved returns o, or a copy that has the client's default namespace.
func (o *Operator) resolved(ctx context.Context) (*Operator, error) {
	if o.cfg.namespace != "" {
		return o, nil
	}
	in := *o
	err := o.c.resolve(ctx, &in.cfg)
	return &in, err
}

// Ask sends a request that needs no session, in the Operator's namespace, and decodes the response
// into reply. Use it for reads and for allocating IDs. verb is a verb from docs/protocol.md, such
// as lock.get, and name is "" if the verb takes none.
//
// Ask waits a third of the client timeout before it resends an unanswered request, because some
// requests are slow and a duplicate allocation leaves a gap. A follower read, such as
// "any.lock.get", falls back to the leader if the node cannot serve it.
func (o *Operator) Ask(ctx context.Context, verb, name string, req, reply proto.Message) error {
	o, err := o.resolved(ctx)
	if err != nil {
		return err
	}
	v := lookupVerb(verb)
	if v := o.cfg.atAnyNode(v); v != nil {
		_, err := o.c.readAnywhere(ctx, &o.cfg, v, name, req, reply)
		return err
	}
	q := requestOptions{subject: o.cfg.subject(v, name), anyNode: isStale(v), effect: effectOf(v, req)}
	return o.roundTrip(ctx, q, req, reply)
}

// isStale reports whether every node serves v from its local state.
func isStale(v *verb.Spec) bool { return v.Scope == verb.Stale }

// Repeat is like [Operator.Ask] but retries sooner. The request must be idempotent: it must carry a
// session and sequence number, or a nonce. Use it when you manage a session yourself, as a gateway
// does. Repeat sends req unchanged.
func (o *Operator) Repeat(ctx context.Context, verb, name string, req, reply proto.Message) error {
	o, err := o.resolved(ctx)
	if err != nil {
		return err
	}
	v := lookupVerb(verb)
	q := requestOptions{
		subject: o.cfg.subject(v, name),
		limit:   o.cfg.timeout,
		anyNode: isStale(v),
		effect:  effectOf(v, req),
	}
	_, err = o.c.roundTrip(ctx, q, req, reply)
	return err
}

// Do sends an administrative request, such as member.list, and decodes the response into reply.
// name is a lock or worker pool in the Operator's namespace, or "" for a cluster-wide verb. Use Do
// when the verb is chosen at run time; otherwise prefer a typed method such as [Operator.Members].
// It is unrelated to [Client.Do], which runs a function under a lock.
//
// For upgrade.finish, Do fails with code CHANGE_IN_PROGRESS, without a retry, if a member runs an
// earlier release or does not respond.
func (o *Operator) Do(ctx context.Context, verb, name string, req, reply proto.Message) error {
	if name == "" {
		return o.admin(ctx, lookupVerb(verb), req, reply)
	}
	return o.adminForName(ctx, lookupVerb(verb), name, req, reply)
}

// Execute runs a command at most once in the client's default session, and decodes the response
// into reply. Use it for commands that require a session, such as id.create. Execute supplies the
// session ID and sequence number, so leave them unset in req. The Operator must use the client's
// namespace.
func (o *Operator) Execute(ctx context.Context, verb, name string, req, reply proto.Message) error {
	if o.cfg.namespace != o.c.cfg.namespace {
		own, err := o.c.Namespace(ctx)
		if err != nil {
			return err
		}
		if o.cfg.namespace != own {
			return localError(coorddv1.CodeBadRequest, "the client's session belongs to namespace %s, not %s",
				own, o.cfg.namespace)
		}
	}
	return o.c.sequences.execute(ctx, name, lookupVerb(verb), req, reply)
}

func (o *Operator) roundTrip(ctx context.Context, q requestOptions, req, reply proto.Message) error {
	if q.limit == 0 {
		q.limit = o.cfg.timeout
	}
	// Delay the first retry, because some requests are slow and a duplicate allocation leaves a
	// gap.
	q.firstTimeout = max(q.firstTimeout, o.cfg.timeout/3)
	_, err := o.c.roundTrip(ctx, q, req, reply)
	return err
}

// admin sends a cluster-wide administrative request.
func (o *Operator) admin(ctx context.Context, v *verb.Spec, req, reply proto.Message) error {
	if v == verb.UpgradeFinish {
		return o.finishUpgrade(ctx, req, reply)
	}
	return o.adminForName(ctx, v, "", req, reply)
}

// adminForName sends an administrative request for a name in the Operator's namespace.
func (o *Operator) adminForName(ctx context.Context, v *verb.Spec, name string, req, reply proto.Message) error {
	if name != "" {
		var err error
		if o, err = o.resolved(ctx); err != nil {
			return err
		}
	}
	return o.sendAdmin(ctx, o.route(v, name), requestOptions{effect: effectOf(v, req)}, req, reply)
}

// Members lists the members of the committed Raft configuration. A change with an unknown outcome
// may commit later. A leader of release 0.4.0 or earlier also lists uncommitted changes.
func (o *Operator) Members(ctx context.Context) (*coorddv1.MemberListReply, error) {
	r := &coorddv1.MemberListReply{}
	return r, o.admin(ctx, verb.MemberList, &coorddv1.MemberListRequest{}, r)
}

// AddMember adds a member to the cluster. The member starts as a learner and is promoted to voter
// once it has caught up, unless req specifies a permanent learner.
func (o *Operator) AddMember(ctx context.Context, req *coorddv1.MemberAddRequest) (*coorddv1.MemberReply, error) {
	return o.changeMember(ctx, verb.MemberAdd, req.GetName(), req, coorddv1.CodeMemberExists,
		func(before, now *coorddv1.Member) *coorddv1.Member {
			if before == nil && now.GetAddress() == req.GetAddress() {
				return now
			}
			return nil
		})
}

// RemoveMember removes a member from the cluster. The response describes the removed member.
func (o *Operator) RemoveMember(ctx context.Context, name string) (*coorddv1.MemberReply, error) {
	return o.changeMember(ctx, verb.MemberRemove, name, &coorddv1.MemberRequest{Name: name}, coorddv1.CodeNotFound,
		func(before, now *coorddv1.Member) *coorddv1.Member {
			if now == nil {
				return before
			}
			return nil
		})
}

// changeMember applies a membership change and resolves an ambiguous result. If a response is lost,
// the retry may be rejected because the change has already been applied. done then compares the
// member before and after, each nil if absent, and returns the member if the change took effect.
func (o *Operator) changeMember(
	ctx context.Context,
	v *verb.Spec,
	name string,
	req proto.Message,
	duplicateCode string,
	done func(before, now *coorddv1.Member) *coorddv1.Member,
) (*coorddv1.MemberReply, error) {
	list, err := o.Members(ctx)
	if err != nil {
		return nil, err
	}
	r := &coorddv1.MemberReply{}
	if err = o.admin(ctx, v, req, r); codeOf(err) != duplicateCode && codeOf(err) != coorddv1.CodeOutcomeUnknown {
		return r, err
	}
	if later, listErr := o.Members(ctx); listErr == nil {
		if m := done(memberNamed(list, name), memberNamed(later, name)); m != nil {
			return &coorddv1.MemberReply{Index: later.GetIndex(), Member: m}, nil
		}
	}
	return nil, err
}

func memberNamed(list *coorddv1.MemberListReply, name string) *coorddv1.Member {
	if i := slices.IndexFunc(list.GetMembers(), func(m *coorddv1.Member) bool { return m.GetName() == name }); i >= 0 {
		return list.GetMembers()[i]
	}
	return nil
}

// ReplaceMember invalidates a member's data directory, so that the member can rejoin as a learner
// with an empty one. Replacing a reachable member fails with code MEMBER_EXISTS unless req sets
// Force.
func (o *Operator) ReplaceMember(
	ctx context.Context, req *coorddv1.MemberReplaceRequest,
) (*coorddv1.MemberReply, error) {
	r := &coorddv1.MemberReply{}
	q := requestOptions{effect: unsequenced}
	// Do not force a retry, which would invalidate the data directory admitted after the first
	// attempt.
	if req.GetForce() {
		unforced := proto.CloneOf(req)
		unforced.Force = false
		var err error
		if q.resend, err = proto.Marshal(unforced); err != nil {
			return r, fmt.Errorf("failed to encode member.replace request: %w", err)
		}
	}
	return r, o.sendAdmin(ctx, o.route(verb.MemberReplace, ""), q, req, r)
}

// PromoteMember promotes a caught-up learner to voter.
func (o *Operator) PromoteMember(ctx context.Context, name string) (*coorddv1.MemberReply, error) {
	r := &coorddv1.MemberReply{}
	return r, o.admin(ctx, verb.MemberPromote, &coorddv1.MemberRequest{Name: name}, r)
}

// SetStandby sets whether a member is a standby, which does not act as leader.
func (o *Operator) SetStandby(ctx context.Context, name string, standby bool) (*coorddv1.MemberReply, error) {
	r := &coorddv1.MemberReply{}
	return r, o.admin(ctx, verb.MemberStandby, &coorddv1.MemberStandbyRequest{Name: name, Off: !standby}, r)
}

// TransferLeadership transfers leadership to the named member, or to any eligible member if to is
// "". If the target does not take over, the current leader remains and the error has code BUSY.
func (o *Operator) TransferLeadership(ctx context.Context, to string) (*coorddv1.LeaderTransferReply, error) {
	list, err := o.Members(ctx) // wait for a responsive leader here, where retries are harmless
	if permissionDenied(err) && to != "" {
		err = nil // a transfer to a named member needs no permission to list the members
	}
	if err != nil {
		return nil, err
	}
	if to == "" { // pick the target here, or a retry would transfer leadership twice
		if to, err = o.pickSuccessor(ctx, list); err != nil {
			return nil, err
		}
	}
	r := &coorddv1.LeaderTransferReply{}
	q := requestOptions{
		finalCode:    coorddv1.CodeBusy,
		effect:       unsequenced,
		firstTimeout: longestTransfer,
	}
	return r, o.sendAdmin(ctx, o.route(verb.LeaderTransfer, ""), q, &coorddv1.LeaderTransferRequest{To: to}, r)
}

// pickSuccessor returns a member that may lead, and prefers a healthy one.
func (o *Operator) pickSuccessor(ctx context.Context, list *coorddv1.MemberListReply) (string, error) {
	var eligible []string
	for _, m := range list.GetMembers() {
		if m.GetRole() == "voter" && m.GetReachable() && !m.GetLeader() {
			eligible = append(eligible, m.GetName())
		}
	}
	if len(eligible) == 0 {
		return "", localError(coorddv1.CodeNotFound, "no eligible member to transfer leadership to: "+
			"all others are learners, standbys or unreachable; see `coordd member ls`")
	}
	// A caller may transfer leadership without permission to read the status.
	if nodes, err := o.Nodes(ctx); err == nil {
		for _, name := range health.Assess(nodes).Successors() {
			if slices.Contains(eligible, name) {
				return name, nil
			}
		}
	}
	return eligible[0], nil
}

// longestTransfer exceeds the leader's time limit for a transfer. The leader does not listen during
// a transfer, so an earlier retry would get no response and make the outcome unknown.
const longestTransfer = 6 * time.Second

// longestSave is the minimum timeout for the leader to create a snapshot.
const longestSave = 2 * time.Minute

// SaveSnapshot downloads a snapshot from the leader that includes every acknowledged write, writes
// it to w and returns its size. If the leader changes, the transfer restarts at offset 0. progress,
// if not nil, receives the bytes written so far and the total size. Use `coordd snapshot inspect`
// to verify the snapshot's checksums.
//
// A leader of a later release converts the snapshot for this client's release, and omits the state
// that only later releases store.
func (o *Operator) SaveSnapshot(
	ctx context.Context, w io.WriterAt, progress func(got, size int64),
) (size int64, err error) {
	const maxAttempts = 5
	for attempt := 1; ; attempt++ {
		if size, err = o.saveOnce(ctx, w, progress); codeOf(err) != coorddv1.CodeNotFound || attempt == maxAttempts {
			return size, err
		}
	}
}

func (o *Operator) saveOnce(ctx context.Context, w io.WriterAt, progress func(got, size int64)) (int64, error) {
	if _, err := o.Members(ctx); err != nil { // a response proves that the leader has a quorum
		return 0, err
	}
	req := &coorddv1.SnapshotSaveRequest{
		Snapshot: fmt.Sprintf("%016x", rand.Uint64()),
		Format:   callopt.Of(ctx).SnapshotFormat,
	}
	q := requestOptions{limit: max(o.cfg.timeout, longestSave)}
	route := o.route(verb.SnapshotSave, "")
	for {
		r := &coorddv1.SnapshotSaveReply{}
		err := o.sendAdmin(ctx, route, q, req, r)
		if req.Format != 0 && leaderLacksField(err) {
			// Releases up to 0.4.0 reject the field. If such a member became the leader during the
			// download, the retry fails with NOT_FOUND, and the next download states the format again.
			req.Format = 0
			continue
		}
		if err != nil {
			return 0, err
		}
		if r.GetOffset() != req.Offset || len(r.GetData()) == 0 && r.GetOffset() != r.GetSize() {
			return 0, fmt.Errorf("invalid snapshot chunk: got %d bytes at offset %d of %d, requested offset %d",
				len(r.GetData()), r.GetOffset(), r.GetSize(), req.Offset)
		}
		if _, err := w.WriteAt(r.GetData(), int64(req.Offset)); err != nil {
			return 0, fmt.Errorf("failed to write snapshot: %w", err)
		}
		req.Offset += uint64(len(r.GetData()))
		if progress != nil {
			progress(int64(req.Offset), int64(r.GetSize()))
		}
		if req.Offset == r.GetSize() {
			return int64(req.Offset), nil
		}
		q.limit = 0
	}
}

// Compact takes a snapshot and compacts the log on the member that req names, or on all members. If
// a member is unreachable or fails, the others still compact their logs, and the error has code
// BUSY. The leader and the members must run release 0.3.0 or later.
func (o *Operator) Compact(
	ctx context.Context, req *coorddv1.SnapshotCompactRequest,
) (*coorddv1.SnapshotCompactReply, error) {
	if _, err := o.Members(ctx); err != nil { // without a leader, fail after the client timeout
		return nil, err
	}
	r := &coorddv1.SnapshotCompactReply{}
	q := requestOptions{
		limit:     max(o.cfg.timeout, longestSave),
		finalCode: coorddv1.CodeBusy,
	}
	return r, o.sendAdmin(ctx, o.route(verb.SnapshotCompact, ""), q, req, r)
}

// ForceRelease revokes a lock from its holder. The lock stays unavailable until the holder's
// session would have expired, unless req asks for an immediate release. req must contain the
// holder's fence, from [Client.LockInfo], so that a retry cannot revoke the next holder's lock.
func (o *Operator) ForceRelease(
	ctx context.Context, name string, req *coorddv1.LockForceReleaseRequest,
) (*coorddv1.LockReleaseReply, error) {
	r := &coorddv1.LockReleaseReply{}
	return r, o.adminForName(ctx, verb.LockForceRelease, name, req, r)
}

// AcceptClock confirms that the leader's clock is correct even though it is far ahead of the last
// time that the cluster recorded. now is the caller's current time.
func (o *Operator) AcceptClock(ctx context.Context, now time.Time) (*coorddv1.WorkerAcceptClockReply, error) {
	r := &coorddv1.WorkerAcceptClockReply{}
	req := &coorddv1.WorkerAcceptClockRequest{Clock: now.UTC().Format(time.RFC3339Nano)}
	return r, o.admin(ctx, verb.WorkerAcceptClock, req, r)
}

// ConfirmPool re-enables a worker pool after a restore. New leases start at floor, which must be
// after the end of every window that the old cluster may have leased. The caller asserts that the
// old cluster and all its ID-generating clients are stopped.
func (o *Operator) ConfirmPool(ctx context.Context, pool string, floor time.Time) (*coorddv1.WorkerPoolReply, error) {
	r := &coorddv1.WorkerPoolReply{}
	req := &coorddv1.WorkerConfirmRequest{Floor: floor.UnixMilli(), OldClusterStopped: true}
	return r, o.adminForName(ctx, verb.WorkerConfirm, pool, req, r)
}
