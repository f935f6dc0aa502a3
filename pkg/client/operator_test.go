package client

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
)

// An Operator acts in a session that its owner keeps using, and force-releases one of its locks.
func TestOperator(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := connectTo(t, newRig(t).member.InProcess) // the relay does not forward admin subjects
		ctx, o := t.Context(), c.Operator()
		s, err := c.NewSession(ctx)
		check(t, err)
		take := func(name string) *Lock {
			t.Helper()
			l, err := s.TryLock(ctx, name)
			check(t, err)
			return l
		}
		in, a := SessionRef{Session: s.ID(), Secret: s.Token().Secret}, take("a")
		if _, err := o.ReleaseIn(ctx, SessionRef{Session: in.Session, Secret: []byte("a wrong one, sixteen")}, "a", a.Fence()); !errors.Is(err, ErrDenied) {
			t.Errorf("with a wrong secret: %v", err)
		}
		if r, err := o.ReleaseIn(ctx, in, "a", a.Fence()); err != nil || r.GetState() != coorddv1.LockReleaseReply_RELEASED {
			t.Errorf("released: %v, %v", r, err)
		}
		if _, err := o.ReleaseIn(ctx, in, "a", a.Fence()); !errors.Is(err, ErrNotHeld) {
			t.Errorf("released again: %v", err)
		}
		b := take("b")
		if _, err := o.ForceRelease(ctx, "b", &coorddv1.LockForceReleaseRequest{Fence: b.Fence(), Reason: "test", Now: true}); err != nil {
			t.Fatal(err)
		}
		if <-b.Context().Done(); !errors.Is(context.Cause(b.Context()), ErrForced) {
			t.Errorf("cause of a force-released lock: got %v", context.Cause(b.Context()))
		}

		var taken coorddv1.LockTakeReply
		check(t, o.Ask(ctx, "lock.take", "c", &coorddv1.LockTakeRequest{Nonce: []byte("n"), Wait: durationpb.New(0)}, &taken))
		if r, err := o.ReleaseIn(ctx, SessionRef{Session: taken.GetSession(), Secret: taken.GetSecret()}, "c", taken.GetFence()); err != nil || r.GetState() != coorddv1.LockReleaseReply_RELEASED {
			t.Errorf("ReleaseIn after lock.take: %v, %v", r, err)
		}

		check(t, o.Execute(ctx, "id.create", "invoices", &coorddv1.SequenceCreateRequest{Dense: true}, &coorddv1.SequenceReply{}))
		for want := int64(1); want < 4; want++ {
			if r, err := o.ReserveIn(ctx, in, "invoices"); err != nil || r.GetNumber() != want {
				t.Errorf("reserved %v, %v, want %d", r, err, want)
			}
		}
		if nodes, err := o.Nodes(ctx); err != nil || len(nodes) != 1 || nodes[0].GetName() != "n1" {
			t.Errorf("nodes %v, %v", nodes, err)
		}
		if n, err := o.Node(ctx, "n1"); err != nil || n.GetRole() != "leader" {
			t.Errorf("node %v, %v", n, err)
		}
	})
}

// A leader stops listening during a transfer, and reports a failure after an election timeout.
func TestFailedTransferIsReportedAfterLongElectionTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		srv := startNATS(t, &server.Options{})
		nc := dialNATS(t, srv)
		body, err := proto.Marshal(&coorddv1.ErrorReply{Error: coorddv1.NewError(coorddv1.CodeBusy, "n2 did not become leader")})
		check(t, err)
		failure := &nats.Msg{Data: body, Header: nats.Header{coorddv1.ErrorCodeHeader: {"503"}}}
		_, err = nc.Subscribe(subjects.Begin("")+subjects.Operator("member.list", "", ""), func(m *nats.Msg) { _ = m.Respond(nil) })
		check(t, err)
		var attempts atomic.Int32
		_, err = nc.Subscribe(subjects.Begin("")+subjects.Operator("leader.transfer", "", ""), func(m *nats.Msg) {
			if attempts.Add(1) == 1 {
				time.AfterFunc(2500*time.Millisecond, func() { _ = m.RespondMsg(failure) })
			}
		})
		check(t, err)
		check(t, nc.Flush())
		_, err = connectTo(t, srv, WithTimeout(5*time.Second)).Operator().TransferLeadership(t.Context(), "n2")
		if !errors.Is(err, ErrBusy) || isUnknown(err) || attempts.Load() != 1 {
			t.Errorf("TransferLeadership returned %v after %d attempts, want BUSY after 1", err, attempts.Load())
		}
	})
}

func TestNamedTransferNeedsNoPermissionToListMembers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		subject := func(verb string) string { return subjects.Begin("") + subjects.Operator(verb, "", "") }
		denied := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{subject("member.list")}}}
		srv := startNATS(t, &server.Options{NoAuthUser: "ops", Users: []*server.User{{Username: "ops", Permissions: denied}}})
		nc := dialNATS(t, srv)
		_, err := nc.Subscribe(subject("leader.transfer"), func(m *nats.Msg) { _ = m.Respond(nil) })
		check(t, err)
		check(t, nc.Flush())
		if _, err := connectTo(t, srv).Operator().TransferLeadership(t.Context(), "n2"); err != nil {
			t.Errorf("TransferLeadership returned %v, want nil", err)
		}
	})
}
