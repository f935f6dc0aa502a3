package service

import (
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
)

const (
	// usualKeep outlasts a key that names a month.
	usualKeep = 35 * 24 * time.Hour
	// The mark of a period is kept for keptPeriods of them, and for keptAtLeast: a job of each minute must not use up the quota.
	keptPeriods = 10
	keptAtLeast = time.Hour

	longestPeriod = 365 * 24 * time.Hour
	// periodLead is how long before its round time a period begins. Jobs are started at round times, by clocks that are a little
	// early or late, and all of these starts have to fall into one period: this is as far from each fifth minute as can be.
	periodLead = 150 * time.Second
)

// surroundings is what a read may know beside the state.
type surroundings interface {
	wallClock() time.Time
	// allKnow reports whether every member can apply commands of a kind.
	allKnow(machine.Kind) bool
}

func (s *Service) wallClock() time.Time { return s.cfg.WallClock() }

func (s *Service) allKnow(kind machine.Kind) bool {
	c := machine.Command{Kind: kind}
	return s.versionFor([]machine.Command{c}) >= c.Version()
}

// periodKey names the period that a moment is in, by its round time and its length: 2026-12-22T00:00:00Z/24h. Days begin by UTC,
// weeks on Monday.
func periodKey(now time.Time, per time.Duration) string {
	length := strings.Replace(per.String(), "m0s", "m", 1)
	if per%time.Hour == 0 {
		length = strings.TrimSuffix(length, "0m")
	}
	return now.Add(min(periodLead, per/2)).Truncate(per).UTC().Format(time.RFC3339) + "/" + length
}

// keepOf reads for how long the mark of a key is to be kept.
func keepOf(key string, d *durationpb.Duration) (int64, *coorddv1.Error) {
	usual, period := usualKeep, time.Duration(0)
	begin, length, _ := strings.Cut(key, "/")
	if _, err := time.Parse(time.RFC3339, begin); err == nil {
		if per, err := time.ParseDuration(length); err == nil && per > 0 {
			period = min(per, longestPeriod)
			usual = max(keptPeriods*period, keptAtLeast)
		}
	}
	keep, bad := duration("keep", d, usual)
	if bad != nil {
		return 0, bad
	}
	if period != 0 && keep < period {
		return 0, badRequest("keep %v is shorter than the period of %v, in which the job would run again", keep, period)
	}
	return int64(keep), wrong(machine.CheckKeep(int64(keep)))
}

// jobKey is the key that a request names, or that of its period.
func jobKey(r *coorddv1.LockOnceRequest, node surroundings) (string, *coorddv1.Error) {
	per, bad := duration("per", r.Per, 0)
	switch {
	case bad != nil:
		return "", bad
	case r.Per == nil:
		return r.Key, wrong(machine.CheckKey(r.Key))
	case r.Key != "":
		return "", badRequest("a job has a key, or per takes one from the clock: not both")
	case per < time.Second || per > longestPeriod || per%time.Second != 0:
		return "", badRequest("per %v is out of range: whole seconds from 1s to %v", per, longestPeriod)
	}
	return periodKey(node.wallClock(), per), nil
}

// readOnce says how the job of a key stands. Whoever is about to begin it is refused for all that would keep it from being marked.
func readOnce(v *machine.View, q readQuery) (proto.Message, *coorddv1.Error) {
	r := q.request.(*coorddv1.LockOnceRequest)
	key, bad := jobKey(r, q.node)
	if bad == nil {
		_, bad = keepOf(key, r.Keep)
	}
	if bad != nil {
		return nil, bad
	}
	m := &coorddv1.LockOnceReply{Index: v.Index(), Key: key}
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
	c.Done = &machine.Done{Fence: m.Fence, Key: m.Key, Keep: keep}
	return wrong(machine.CheckKey(m.Key))
}

func replyDone(_ *Service, _ *call, r *machine.Reply) proto.Message {
	return &coorddv1.LockDoneReply{Index: r.Index, Fence: r.Lock.Fence}
}

func fillUnmark(_ *Limits, pm proto.Message, c *machine.Command) *coorddv1.Error {
	m := pm.(*coorddv1.LockUnmarkRequest)
	c.Unmark = &machine.Unmark{Key: m.Key}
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
