package sim

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	replicated "github.com/coordd/coordd/internal/machine"
)

// This file simulates the service's translation between gateway messages and state machine
// commands.

// httpCommand returns the command for a request. For a read, its Kind is zero.
func httpCommand(name string, request proto.Message) replicated.Command {
	c := replicated.Command{Namespace: httpNamespace, Name: name}
	if m, ok := request.(interface{ GetSecret() []byte }); ok {
		copy(c.Secret[:], m.GetSecret())
	}
	if m, ok := request.(interface{ GetSession() uint64 }); ok {
		c.Session = m.GetSession()
	}
	ns := func(d *durationpb.Duration) int64 { return int64(d.AsDuration()) }
	switch m := request.(type) {
	case *coorddv1.LockTakeRequest:
		c.Kind, c.NotAfter = replicated.KindLockTake, m.NotAfter
		c.Body = &replicated.Take{TTL: ns(m.Ttl), Owner: m.Owner, Nonce: m.Nonce, Remember: ns(m.Remember), Sealed: m.Sealed,
			AfterIndex: m.AfterIndex, Fingerprint: m.Fingerprint, Linger: ns(m.Linger), Abandon: m.Abandon,
			Acquire: replicated.Acquire{Mode: replicated.Mode(m.Mode), Wait: ns(m.Wait), MaxHold: ns(m.MaxHold), Metadata: m.Metadata, Value: m.Value}}
	case *coorddv1.SessionKeepaliveRequest:
		c.Kind = replicated.KindSessionKeepalive
	case *coorddv1.SessionCloseRequest:
		c.Kind = replicated.KindSessionClose
		if m.ForgetNonce != nil {
			c.Body = &replicated.Close{ForgetNonce: m.ForgetNonce}
		}
	case *coorddv1.LockCancelRequest:
		c.Kind, c.Seq, c.Ack, c.Body = replicated.KindLockCancel, m.Seq, m.Ack, &replicated.Cancel{Ticket: m.Ticket}
	case *coorddv1.ElectionProclaimRequest:
		c.Kind, c.Seq, c.Ack, c.Body = replicated.KindElectionProclaim, m.Seq, m.Ack, &replicated.Proclaim{Fence: m.Fence, Value: m.Value}
	case *coorddv1.LockFailRequest:
		c.Kind = replicated.KindLockFail
		c.Seq = m.Seq
		c.Ack = m.Ack
		c.Body = &replicated.Fail{Fence: m.Fence, Reason: m.Reason}
	case *coorddv1.LockDoneRequest:
		c.Kind, c.Seq, c.Ack, c.Body = replicated.KindLockDone, m.Seq, m.Ack, &replicated.Done{Fence: m.Fence, Key: m.Key, Keep: int64(24 * time.Hour)}
	}
	return c
}

// httpReply fills in the reply to a command, or returns its error.
func httpReply(a *response, reply proto.Message) *coorddv1.Error {
	r := &a.reply
	switch {
	case a.status == noResponders:
		return coorddv1.NewError(coorddv1.CodeNotLeader, "")
	case a.status != replied:
		return coorddv1.NewError(coorddv1.CodeBusy, "")
	case r.Code != replicated.OK:
		return coorddv1.NewError(r.Code.String(), r.Detail.Text)
	}
	switch m := reply.(type) {
	case *coorddv1.LockTakeReply:
		m.Index, m.Session, m.Ttl, m.Now, m.Deadline = r.Index, r.Session.ID, durationpb.New(time.Duration(r.Session.TTL)), r.Session.Now, r.Session.Deadline
		m.State, m.Fence, m.Until = coorddv1.LockAcquireReply_State(r.Lock.State), r.Lock.Fence, r.Lock.Until
		m.Sealed, m.Repeated, m.Ended = r.Take.Sealed, r.Take.Repeated, r.Take.Ended
	case *coorddv1.SessionReply:
		proto.Merge(m, sessionReply(r))
		m.Ttl, m.HighestSeq = durationpb.New(time.Duration(r.Session.TTL)), r.Session.HighestSeq
	case *coorddv1.SessionCloseReply:
		m.Released = r.Closed
	}
	return nil
}

// httpRead fills in the reply to a read, or returns its error.
func (w *world) httpRead(v replicated.Reader, name string, request, reply proto.Message) *coorddv1.Error {
	if m, ok := reply.(*coorddv1.LockWhyReply); ok {
		for _, t := range v.Timeline(httpNamespace, name) {
			m.Timeline = append(m.Timeline, &coorddv1.Transition{Kind: coorddv1.Transition_Kind(t.Kind), Session: t.Session})
		}
		return nil
	}
	q, m := request.(*coorddv1.LockOnceRequest), reply.(*coorddv1.LockOnceReply)
	if m.Key = q.Key; q.Per != nil {
		m.Key = w.periodKey(q.Per)
	}
	if k, done := v.Mark(httpNamespace, name, m.Key); done {
		m.Mark = &coorddv1.Mark{Key: k.Key, Session: k.Session, Fence: k.Fence}
		return nil
	}
	if q.Fence != 0 {
		if code, bad := v.CheckJobStart(httpNamespace, name, q.Fence); bad != "" {
			return coorddv1.NewError(code.String(), bad)
		}
	}
	if l, _ := v.Lock(httpNamespace, name); len(l.Holders) == 1 && !l.Delayed && l.Holders[0].Metadata[coorddv1.OnceMetadata] == m.Key {
		m.Running = &coorddv1.Holder{Session: l.Holders[0].Session, Fence: l.Holders[0].Fence}
	}
	return nil
}

func (w *world) periodKey(per *durationpb.Duration) string {
	return fmt.Sprint("period ", int64(w.now/per.AsDuration()))
}
