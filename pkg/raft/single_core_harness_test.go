package raft

import (
	"math/rand/v2"
	"testing"
	"time"
)

// one returns a harness for one core of a cluster of n, with a hand-made log.
func one(t *testing.T, n int, hard HardState, ts ...uint64) *coreHarness {
	t.Helper()
	h := &host{id: 1, log: entries(1, ts...), hard: hard}
	return newCoreHarness(t, Config{Members: members(n), CheckQuorum: true, Rand: rand.New(rand.NewPCG(1, 2)).Uint64N}, h.restored(1<<30))
}

// newCoreHarness makes core 1 of what its storage found; without a random source it draws the middle.
func newCoreHarness(t *testing.T, cfg Config, r Restored) *coreHarness {
	t.Helper()
	cfg.ID = 1
	if cfg.Rand == nil {
		cfg.Rand = middle
	}
	c, err := New(cfg, r, time.Hour)
	must(t, err)
	return &coreHarness{t: t, c: c, now: time.Hour}
}

func middle(n uint64) uint64 { return n / 2 }

// coreHarness holds a single core; the test is its disk and its network.
type coreHarness struct {
	t       *testing.T
	c       *Core
	now     time.Duration
	sent    []Message
	batches []*AppendBatch
	applied []Entry
	reads   []ReadState
}

// out takes one output apart.
func (y *coreHarness) out() {
	o := y.c.Output()
	y.sent = append(y.sent, o.Send...)
	if o.Append != nil {
		y.batches = append(y.batches, o.Append)
	}
	y.applied = append(y.applied, o.Apply...)
	y.reads = append(y.reads, o.Reads...)
}

// step gives the core a message of another member.
func (y *coreHarness) step(m Message) {
	m.To = 1
	y.c.Step(m, y.now)
	y.out()
}

// ack has a member acknowledge the leader's log up to an index.
func (y *coreHarness) ack(from MemberID, index uint64) {
	y.step(Message{Type: MsgAppendResp, From: from, Term: y.c.hard.Term, Session: y.c.peer(from).pr.Session, Index: index})
}

// promise has a member answer a round of the leader's heartbeats.
func (y *coreHarness) promise(from MemberID, round uint64, d time.Duration) {
	y.step(Message{Type: MsgHeartbeatResp, From: from, Term: y.c.hard.Term, Session: y.c.peer(from).pr.Session, Round: round, Promise: d})
}

// write makes the oldest batch durable.
func (y *coreHarness) write() {
	y.t.Helper()
	if len(y.batches) == 0 {
		y.t.Fatal("nothing to write")
	}
	b := y.batches[0]
	y.batches = y.batches[1:]
	y.sent = append(y.sent, b.ThenSend...)
	y.c.AppendDone(b.Seq, b.LastTerm, b.Last, y.now)
	y.out()
}

func (y *coreHarness) writeAll() {
	y.t.Helper()
	for len(y.batches) > 0 {
		y.write()
	}
}

// respond makes everything durable, returns what was sent of a type by then, and forgets everything sent.
func (y *coreHarness) respond(t MessageType) []Message {
	y.t.Helper()
	y.writeAll()
	return y.drainSent(t)
}

// propose appends one command.
func (y *coreHarness) propose() {
	y.t.Helper()
	_, _, err := y.c.Propose([]Proposal{{Kind: EntryCommand, Data: []byte("x")}}, y.now)
	must(y.t, err)
}

// drainSent returns what was sent of a type and forgets everything sent.
func (y *coreHarness) drainSent(t MessageType) (ms []Message) {
	for _, m := range y.sent {
		if m.Type == t {
			ms = append(ms, m)
		}
	}
	y.sent = nil
	return ms
}

// advance lets time pass.
func (y *coreHarness) advance(d time.Duration) {
	y.now += d
	y.c.Tick(y.now)
	y.out()
}

// lead makes the core the leader of its next term with the votes of 2 and 3.
func (y *coreHarness) lead() {
	y.t.Helper()
	y.advance(time.Second)
	term := y.c.hard.Term + 1
	for _, id := range []MemberID{2, 3} {
		if y.c.role == PreCandidate {
			y.step(Message{Type: MsgPreVoteResp, From: id, Term: term})
		}
	}
	y.writeAll()
	for _, id := range []MemberID{2, 3} {
		if y.c.role == Candidate {
			y.step(Message{Type: MsgVoteResp, From: id, Term: term})
		}
	}
	if y.c.role != Leader {
		y.t.Fatalf("not elected: %+v", y.c.Status())
	}
	y.respond(0)
}
