package service

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/idgen"
)

// surroundings is what a read may know beside the state.
type surroundings interface {
	readClock(now int64, seen idgen.Clock) leaderClock
	// allKnow reports whether every member can apply commands of a kind.
	allKnow(machine.Kind) bool
}

func (s *Service) allKnow(kind machine.Kind) bool {
	c := machine.Command{Kind: kind}
	return s.versionFor([]machine.Command{c}) >= c.Version()
}

// readOnce says how the job of a key stands. Whoever is about to begin it is refused for all that would keep it from being marked.
func readOnce(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	r := q.request.(*coorddv1.LockOnceRequest)
	key, warning, bad := jobKey(r, q.node.readClock(q.now, v.Clock()))
	if bad == nil {
		_, bad = keepOf(key, r.Keep)
	}
	if bad != nil {
		return nil, bad
	}
	m := &coorddv1.LockOnceReply{Index: v.Index(), Key: key, Warning: warning}
	if k, done := v.Mark(q.ns, q.name, key); done {
		m.Mark = markMessage(&k, q.now)
		return m, nil
	}
	if r.Fence != 0 {
		if bad := refused(v.MayBegin(q.ns, q.name, r.Fence)); bad != nil {
			return nil, bad
		}
		if !q.node.allKnow(machine.KindLockDone) {
			return nil, tooNew(&verb{name: q.verb})
		}
	}
	if l, _ := v.Lock(q.ns, q.name); len(l.Holders) == 1 && !l.Delayed && l.Holders[0].Metadata[coorddv1.OnceMetadata] == key {
		m.Running = holder(&l.Holders[0], q.now)
	}
	return m, nil
}

func markMessage(k *machine.Mark, now int64) *coorddv1.Mark {
	return &coorddv1.Mark{Name: k.Name, Key: k.Key, Owner: k.Owner, Session: k.Session, Fence: k.Fence,
		DoneAt: timestamppb.New(time.Unix(0, k.Wall)), ExpiresIn: durationOf(max(0, k.Until-now))}
}

func readMarks(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	r := q.request.(*coorddv1.LockMarksRequest)
	p, bad := q.page(r.Prefix, r.PageSize, r.PageToken)
	if bad != nil {
		return nil, bad
	}
	m := &coorddv1.LockMarksReply{Index: v.Index()}
	m.Marks, m.NextPageToken = fill(&p, v.Marks(q.ns, p.prefix, p.after, p.size+1),
		func(k *machine.Mark) *coorddv1.Mark { return markMessage(k, q.now) }, (*machine.Mark).Place)
	return m, nil
}

func fillDone(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LockDoneRequest)
	if m.Fence == 0 {
		return badRequest("fence is missing: it came with the grant")
	}
	keep, bad := keepOf(m.Key, m.Keep)
	if bad != nil {
		return bad
	}
	c.Body = &machine.Done{Fence: m.Fence, Key: m.Key, Keep: keep}
	return wrong(machine.CheckKey(m.Key))
}

func replyDone(_ *Service, _ *call, r *machine.Reply) proto.Message {
	return &coorddv1.LockDoneReply{Index: r.Index, Fence: r.Lock.Fence}
}

func fillUnmark(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LockUnmarkRequest)
	c.Body = &machine.Unmark{Key: m.Key}
	switch {
	case !m.All:
		return wrong(machine.CheckKey(m.Key))
	case m.Key != "":
		return badRequest("the mark of a key is deleted, or all: not both")
	}
	return nil
}

func replyUnmark(_ *Service, _ *call, r *machine.Reply) proto.Message {
	return &coorddv1.LockUnmarkReply{Index: r.Index, Deleted: r.Lock.Entries}
}
