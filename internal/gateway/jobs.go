package gateway

import (
	"context"
	"encoding/json"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/document"
	"github.com/coordd/coordd/pkg/client"
)

// Parameters of a job, those of its hold and the others.
var (
	jobTerms  = []string{"ttl", "wait", "owner", "delay", "max_hold", "metadata"}
	jobParams = map[string]kind{"key": {}, "per": {duration: true}, "keep_place": {flag: true}}
)

// Answers about a job, for the description: one that is done has the mark, one that is to be run the rest.
var (
	jobBegun = object{"state": "", "name": "", "key": "", "fence": "", "token": "", "expires_in": "", "mark": new(coorddv1.Mark)}
	jobDone  = object{"state": "", "name": "", "key": "", "mark": new(coorddv1.Mark)}
)

// job is the one that a request is about, as it was seen last.
type job struct {
	c    *call
	ask  *coorddv1.LockOnceRequest
	seen *coorddv1.LockOnceReply
}

// job takes the parameters out that name a job, and looks at it.
func (c *call) job() (*job, error) {
	own := params{}
	for _, name := range []string{"key", "per", "keep"} {
		if value, ok := c.params[name]; ok {
			own[name] = value
			delete(c.params, name)
		}
	}
	j := &job{c: c, ask: new(coorddv1.LockOnceRequest)}
	if err := own.into(j.ask); err != nil {
		return nil, err
	}
	return j, j.look(0)
}

// look asks how the job stands; with a fence, whether it may begin.
func (j *job) look(fence uint64) error {
	j.ask.Fence, j.seen = fence, new(coorddv1.LockOnceReply)
	if err := j.c.op.Repeat(j.c.ctx, "lock.once", j.c.name(), j.ask, j.seen); err != nil {
		return err
	}
	j.ask.Key, j.ask.Per = j.seen.GetKey(), nil // however long it waits, it is this period's
	return nil
}

func (j *job) done() bool { return j.seen.GetMark() != nil }

func (j *job) answerDone() error {
	answer := object{"state": "DONE", "name": j.c.name(), "key": j.ask.GetKey()}
	if j.done() {
		mark, err := document.From(j.seen.GetMark())
		if err != nil {
			return err
		}
		answer["mark"] = json.RawMessage(mark)
	}
	return j.c.answer(answer)
}

// takeRequest reads the parameters of the job's hold, which says what job it is for.
func (j *job) takeRequest() (*coorddv1.LockTakeRequest, error) {
	m, err := j.c.takeRequest()
	if err != nil {
		return nil, err
	}
	if m.Metadata == nil {
		m.Metadata = map[string]string{}
	}
	m.Metadata[coorddv1.OnceMetadata] = j.ask.GetKey()
	return m, nil
}

// beginJob takes the lock for a job, unless that is done.
func beginJob(c *call) error {
	j, err := c.job()
	if err != nil {
		return err
	}
	m, err := j.takeRequest()
	if err != nil {
		return err
	}
	keyed := c.r.Header.Get(keyHeader) != ""
	if j.done() {
		if key, _ := c.key(); key != nil { // an earlier try may have got the lock meanwhile
			if s, err := c.sessionOf(c.ctx, m, key); err == nil && s.Session != 0 {
				c.later(unconfirmed, func(ctx context.Context) { c.endSession(ctx, s) })
			}
		}
		return j.answerDone()
	}
	h, err := c.obtain(m)
	if code := codeOf(err); (code == coorddv1.CodeLocked || code == coorddv1.CodeWaitTimeout) && j.look(0) == nil && j.done() {
		return j.answerDone()
	} else if err != nil {
		return err
	}
	switch err := j.look(h.fence); {
	case err != nil:
		if !keyed || !unclear(err) { // a repeat may have been told to run
			h.giveUp()
		}
		return err
	case j.done():
		if c.closeSession(c.ctx, h.session) != nil { // before the answer: the caller may come for the next key at once
			h.giveUp()
		}
		return j.answerDone()
	}
	a := h.held(m)
	return c.answer(object{"state": "RUN", "name": a.Name, "key": j.ask.GetKey(), "fence": a.Fence, "token": a.Token, "expires_in": a.ExpiresIn})
}

// finishJob marks the job of a token as done, and releases its lock. It may be repeated.
func finishJob(c *call) error {
	t, err := c.readToken()
	if err != nil {
		return err
	}
	j, err := c.job()
	if err != nil {
		return err
	}
	ours := func() bool { return j.done() && j.seen.GetMark().GetSession() == t.session }
	if ours() {
		return j.answerDone()
	}
	running := j.seen.GetRunning()
	if running == nil || running.GetSession() != t.session {
		return refuse(coorddv1.CodeNotHeld, "the lock %q is not held with this token for the key %q: it is of another job, or its hold is over", c.name(), j.ask.GetKey())
	}
	s := client.SessionRef{Session: t.session, Secret: t.secret}
	m := &coorddv1.LockDoneRequest{Fence: running.GetFence(), Key: j.ask.GetKey(), Keep: j.ask.GetKeep()}
	err = c.op.ExecuteIn(c.ctx, s, "lock.done", c.name(), m, new(coorddv1.LockDoneReply))
	_ = j.look(0) // the mark is shown if it can be; a repeat beside this request may have made it
	if err != nil && !ours() {
		return notHeld(err, c.name())
	}
	c.later(unconfirmed, func(ctx context.Context) { c.endSession(ctx, s) })
	return j.answerDone()
}

// abandonJob releases the lock of a job without a mark, or gives up the wait for it.
func abandonJob(c *call) error {
	return c.release(func() (*coorddv1.LockTakeRequest, error) {
		j, err := c.job()
		if err != nil {
			return nil, err
		}
		return j.takeRequest()
	})
}
