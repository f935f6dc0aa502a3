package service

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/internal/versiongate"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// joiner proposes queued calls; what goes into which entry is for policy.Joiner to say.
type joiner struct {
	r     *leadership
	looks atomic.Int64 // that propose asked for since one goroutine began; 0: none is at it

	mu    sync.Mutex
	j     policy.Joiner[*call]
	timer *time.Timer
	armed time.Duration // when it fires

	wake chan struct{}
}

func newJoiner(r *leadership) *joiner {
	return &joiner{r: r, wake: make(chan struct{}, 1), timer: time.NewTimer(0)}
}

// put takes a call in and proposes what may leave now, on the goroutine of its caller: to wake another one for each
// request would cost more than the proposal.
func (j *joiner) put(c *call) bool {
	j.mu.Lock()
	taken := j.j.Put(c, c.Keepalive)
	j.mu.Unlock()
	if taken {
		j.proposeAll()
	}
	return taken
}

// close ends the joiner and returns the calls that never left.
func (j *joiner) close() []*call {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.j.Close()
}

// run proposes what had to wait, until the leadership is over.
func (j *joiner) run() {
	defer j.timer.Stop()
	for {
		select {
		case <-j.r.ctx.Done():
			return
		case <-j.wake:
		case <-j.timer.C:
		}
		j.proposeAll()
	}
}

// proposeAll proposes all that may leave now. One goroutine at a time does, so that entries leave in order; it looks
// again for each one that came meanwhile and went on.
func (j *joiner) proposeAll() {
	if j.looks.Add(1) > 1 {
		return
	}
	for {
		looks := j.looks.Load()
		for calls := j.next(); calls != nil; calls = j.next() {
			j.propose(calls)
		}
		if j.looks.CompareAndSwap(looks, 0) {
			return
		}
	}
}

// next takes the calls of the next entry, or sets the timer for it.
func (j *joiner) next() []*call {
	s := j.r.s
	l, t := &s.cfg.Limits, &s.cfg.Timing
	j.mu.Lock()
	defer j.mu.Unlock()
	now := time.Since(s.started)
	calls, again := j.j.Next(now, policy.Bounds{Commands: l.EntryCommands, Bytes: l.EntryBytes, Entries: l.Entries, Apart: t.EntriesApart, Join: t.KeepaliveJoin})
	if calls == nil && (j.armed <= now || now+again < j.armed) {
		j.armed = now + again
		j.timer.Reset(again)
	}
	return calls
}

// propose makes one entry of the calls and hands it to the node.
func (j *joiner) propose(calls []*call) {
	cmds := calls[0].Commands
	if len(calls) > 1 {
		cmds = make([]machine.Command, 0, commandsOf(calls))
		for _, c := range calls {
			cmds = append(cmds, c.Commands...)
		}
	}
	j.r.s.withGuests(cmds)
	version := j.r.s.versionFor(cmds)
	withoutPurposes(cmds, version)
	data, err := machine.EncodeCommandsAs(version, cmds)
	if err != nil {
		j.unencodable(calls, err)
		return
	}
	j.r.s.propose(data, func(res node.Result, err error) { j.done(calls, res, err) })
}

// versionFor is the version that all members read. The cluster's never goes back, but a member may, with an empty directory: before a
// command that only the latest programs know, each one is looked at.
func (s *Service) versionFor(cmds []machine.Command) uint32 {
	if !slices.ContainsFunc(cmds, func(c machine.Command) bool { return c.IsNew() }) {
		return s.node.ClusterVersion()
	}
	return s.lowestVersion()
}

// lowestVersion is the cluster version, or the lowest version that a member has reported if that is lower.
func (s *Service) lowestVersion() uint32 {
	version := s.node.ClusterVersion()
	st := s.node.Status()
	return versiongate.Lowest(version, configOf(&st).Members)
}

// withGuests replaces each request for a guest seq with the command that allocates one. Until all
// members know that command, the request stays a command outside the window, which is rejected.
func (s *Service) withGuests(cmds []machine.Command) {
	for i := range cmds {
		if c := &cmds[i]; c.RequestsGuestSeq() && s.lowestVersion() >= machine.OnceVersion {
			*c = c.GuestRequest()
		}
	}
}

// withoutPurposes makes of ranges for UUIDs ranges as they were before version 3, while a member knows no purposes: they
// are as good, and whoever draws UUIDs must not wait for the end of a rolling upgrade.
func withoutPurposes(cmds []machine.Command, version uint32) {
	for i := range cmds {
		if a := machine.As[*machine.SeqAlloc](cmds[i].Body); version < 3 && a != nil && a.Purpose == machine.ForUUIDs {
			plain := *a
			plain.Purpose = machine.ForNumbers
			cmds[i].Body = &plain
		}
	}
}

// unencodable answers for commands that can't be written into the log: in a rolling upgrade, those that a member does not
// know yet. All others checking should have refused.
func (j *joiner) unencodable(calls []*call, err error) {
	s := j.r.s
	if len(calls) > 1 {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.j.Split(calls)
		return
	}
	j.left()
	c := calls[0]
	switch known := !errors.Is(err, machine.ErrVersion); {
	case known:
		s.cfg.Logger.Error("a checked command can't be encoded", "verb", c.Verb.Name, "error", err)
		c.failed = handler.Errorf(coorddv1.CodeInternal, "the command can't be encoded: %s", document.SingleLine(err.Error()))
	case policy.Refuse(raft.ErrBusy, s.node.Lease()) == policy.Busy:
		c.failed = handler.NeedsUpgrade(c.Verb)
	default:
		s.answers.drop(c)
		return
	}
	s.answers.finish(c)
}

func commandsOf(calls []*call) (n int) {
	for _, c := range calls {
		n += len(c.Commands)
	}
	return n
}

func (j *joiner) left() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.j.Left()
	if j.j.Waits() {
		kick(j.wake)
	}
}

// done runs on the applier goroutine right after the entry was applied, or elsewhere when it failed. It hands
// on and returns.
func (j *joiner) done(calls []*call, res node.Result, err error) {
	j.left()
	s := j.r.s
	if err != nil {
		s.unproposed(calls, err)
		return
	}
	out := res.Value.(*applied)
	replies := out.Replies
	if want := commandsOf(calls); len(replies) != want {
		s.cfg.Logger.Error("an entry has not as many replies as commands", "index", res.Index, "replies", len(replies), "commands", want)
		for _, c := range calls {
			s.answers.drop(c)
		}
		return
	}
	reads := false
	for _, c := range calls {
		c.Index = res.Index
		c.Replies, replies = replies[:len(c.Commands):len(c.Commands)], replies[len(c.Commands):]
		reads = reads || c.NeedsView()
	}
	if reads {
		v, past := s.sm.copies()
		now := s.now(v.Now())
		for _, c := range calls {
			if c.IsBatch() || c.NeedsView() {
				c.View, c.History, c.Now = v, past, now
			}
		}
	}
	s.answers.entry(calls, s.sm.takeEvents())
}

// unproposed deals with an entry that was refused or lost. Where this node may still be taken for the leader
// it says what is certain; in doubt it stays silent, and the client asks again.
func (s *Service) unproposed(calls []*call, err error) {
	var e *coorddv1.Error
	switch policy.Refuse(err, s.node.Lease()) {
	case policy.Busy:
		e = handler.Errorf(coorddv1.CodeBusy, "the leader %s has too much under way", s.cfg.Name)
	case policy.TooLarge:
		e = handler.Errorf(coorddv1.CodeTooLarge, "the request is too large for the log")
	}
	s.failAll(calls, e)
}

// failAll answers calls with an error; nil: not at all.
func (s *Service) failAll(calls []*call, e *coorddv1.Error) {
	for _, c := range calls {
		if e == nil {
			s.answers.drop(c)
			continue
		}
		c.failed = e
		s.answers.finish(c)
	}
}
