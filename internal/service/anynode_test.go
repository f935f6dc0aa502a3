package service

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/service/decide"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// anywhere asks until the node does not send the user elsewhere, as it may on a busy machine.
func (u *user) anywhere(verb, body string) (o object) {
	u.t.Helper()
	waitFor(u.t, "an answer to any."+verb, func() bool {
		o = u.parse(u.must(base+"any."+verb, []byte(body)))
		return o.object("error")["retryable"] != true
	})
	return o
}

func TestEveryNodeReadsWhatWasAcknowledged(t *testing.T) {
	t.Parallel()
	c, _, u := startThree(t)
	_, s := u.session()
	for i, m := range c.members {
		at := c.user(m)
		u.ok(base+"id.create."+m.name, fmt.Sprintf(`{%s,"seq":%d}`, s, 2*i+1))
		index := u.ok(base+"lock.acquire."+m.name, fmt.Sprintf(`{%s,"seq":%d}`, s, 2*i+2)).num(t, "index")
		for _, body := range []string{`{}`, fmt.Sprintf(`{"min_index":%d}`, index)} {
			at.anywhere("lock.get."+m.name, body).object("lock").is(t, "state=HELD")
			at.anywhere("id.get."+m.name, body).object("sequence").is(t, "name="+m.name)
			if got := at.anywhere("lock.list", body); len(got.list("locks")) != i+1 {
				t.Errorf("%s lists %v", m.name, got)
			}
		}
		for _, verb := range []string{"lock.get.x", "lock.list", "id.get.x"} {
			at.anywhere(verb, `{"min_index":"18446744073709551615"}`).coded(t, "BAD_REQUEST")
		}
		at.anywhere("lock.get", `{}`).coded(t, "BAD_NAME")
		if first, next := at.anywhere("lock.get.x", `{}`), at.anywhere("lock.get.x", `{}`); first.str("index") == next.str("index") && first.str("now") == next.str("now") {
			t.Errorf("time stands still at %s between entries", m.name)
		}
	}
	u.fails(base+"stale.lock.get.x", `{"min_index":1}`, "BAD_REQUEST")
}

// NATS still connects the node with the others: that it refuses every read shows too that none goes to them.
func TestANodeThatIsCutOffRefusesReads(t *testing.T) {
	t.Parallel()
	c, leader, _ := startThree(t)
	m := c.others(leader)[0]
	at := c.user(m)
	at.anywhere("lock.get.x", `{}`)
	c.network.Isolate(m.id)
	waitFor(t, "the node to miss its leader", func() bool { return m.node.Status().Leader == 0 })
	for range 10 {
		at.fails(base+"any.lock.get.x", `{}`, "NOT_LEADER")
		at.fails(base+"any.lock.get.x", `{"min_index":1}`, "NOT_LEADER")
	}
	c.network.HealAll()
	at.anywhere("lock.get.x", `{}`).object("lock").is(t, "state=FREE")
}

// troubled is a node whose status and barriers the test decides.
type troubled struct {
	*fakeNode
	edit     atomic.Pointer[func(*node.Status)]
	barriers chan func(uint64, error)
}

func (n *troubled) SubmitRead(done func(uint64, error)) { n.barriers <- done }

func (n *troubled) Status() node.Status {
	st := n.fakeNode.Status()
	if edit := n.edit.Load(); edit != nil {
		(*edit)(&st)
	}
	return st
}

func troubledBench(t *testing.T, l Limits, electionTimeout time.Duration) (*bench, *troubled) {
	n := &troubled{barriers: make(chan func(uint64, error), 16)}
	return newBench(t, l, Timing{}, func(f *fakeNode, c *Config) { n.fakeNode, c.Node, c.ElectionTimeoutMax = f, n, electionTimeout }), n
}

func TestANodeSaysWhyItDoesNotRead(t *testing.T) {
	t.Parallel()
	b, n := troubledBench(t, Limits{}, time.Hour)
	b.ask("any.lock.get.x", `{"min_index":1}`).object("lock").is(t, "state=FREE")
	for why, edit := range map[string]func(*node.Status){
		"was removed":     func(st *node.Status) { st.Removed = true },
		"is recovering":   func(st *node.Status) { st.Recovering = true },
		"its log":         func(st *node.Status) { st.Blank = true },
		"hears no leader": func(st *node.Status) { st.LeaderContact = 2 * time.Hour },
		"lags":            func(st *node.Status) { st.Commit = 2 * decide.MaxReadLag },
	} {
		n.edit.Store(&edit)
		if e := b.ask("any.lock.get.x", `{}`).object("error"); !strings.Contains(e.str("message"), why) || e["retryable"] != true {
			t.Errorf("%s: %v", why, e)
		}
	}
	if len(n.barriers) > 0 {
		t.Error("the leader was asked")
	}
}

func TestReadsShareABarrierAndAreBounded(t *testing.T) {
	t.Parallel()
	b, n := troubledBench(t, Limits{Outstanding: 5}, time.Hour)
	sub, inbox := b.inbox()
	b.send(inbox, "any.lock.get.first", `{}`)
	first := <-n.barriers
	for range 5 {
		b.send(inbox, "any.lock.get.later", `{}`)
	}
	b.next(sub).coded(t, "BUSY")
	n.fakeNode.SubmitRead(first)
	b.next(sub).object("lock").is(t, "name=first")
	(<-n.barriers)(0, raft.ErrLeadershipLost)
	for range 4 {
		b.next(sub).coded(t, "NOT_LEADER")
	}
}

func TestReadsDoNotPileUpBehindABarrierThatNeverEnds(t *testing.T) {
	t.Parallel()
	b, n := troubledBench(t, Limits{}, 20*time.Millisecond)
	for range 3 {
		b.ask("any.lock.get.x", `{}`).coded(t, "BUSY")
	}
	if left := b.s.answers.anyNode.Load(); left != 0 || len(n.barriers) > 1 {
		t.Errorf("%d reads and %d barriers are under way", left, len(n.barriers))
	}
}
