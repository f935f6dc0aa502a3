package raft

import (
	"math/rand/v2"
	"testing"
	"time"
)

// one makes a single core of a cluster of n, with a hand-made log, and an outgoing tray.
func one(t *testing.T, n int, hard HardState, ts ...uint64) *tray {
	t.Helper()
	h := &host{id: 1, log: entries(1, ts...), hard: hard}
	return newTray(t, Config{Members: members(n), CheckQuorum: true, Rand: rand.New(rand.NewPCG(1, 2)).Uint64N}, h.restored(1<<30))
}

// newTray makes core 1 of what its storage found; without a random source it draws the middle.
func newTray(t *testing.T, cfg Config, r Restored) *tray {
	t.Helper()
	cfg.ID = 1
	if cfg.Rand == nil {
		cfg.Rand = middle
	}
	c, err := New(cfg, r, time.Hour)
	must(t, err)
	return &tray{t: t, c: c, now: time.Hour}
}

func middle(n uint64) uint64 { return n / 2 }

// tray holds a single core; the test is its disk and its network.
type tray struct {
	t       *testing.T
	c       *Core
	now     time.Duration
	sent    []Message
	batches []*AppendBatch
	applied []Entry
	reads   []ReadState
}

// out takes one output apart.
func (y *tray) out() {
	o := y.c.Output()
	y.sent = append(y.sent, o.Send...)
	if o.Append != nil {
		y.batches = append(y.batches, o.Append)
	}
	y.applied = append(y.applied, o.Apply...)
	y.reads = append(y.reads, o.Reads...)
}

// step gives the core a message of another member.
func (y *tray) step(m Message) {
	m.To = 1
	y.c.Step(m, y.now)
	y.out()
}

// ack has a member acknowledge the leader's log up to an index.
func (y *tray) ack(from MemberID, index uint64) {
	y.step(Message{Type: MsgAppendResp, From: from, Term: y.c.hard.Term, Session: y.c.peer(from).pr.Session, Index: index})
}

// promise has a member answer a round of the leader's heartbeats.
func (y *tray) promise(from MemberID, round uint64, d time.Duration) {
	y.step(Message{Type: MsgHeartbeatResp, From: from, Term: y.c.hard.Term, Session: y.c.peer(from).pr.Session, Round: round, Promise: d})
}

// write makes the oldest batch durable.
func (y *tray) write() {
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

func (y *tray) writeAll() {
	y.t.Helper()
	for len(y.batches) > 0 {
		y.write()
	}
}

// answer makes everything durable, returns what was sent of a type by then, and forgets everything sent.
func (y *tray) answer(t MessageType) []Message {
	y.t.Helper()
	y.writeAll()
	return y.take(t)
}

// propose appends one command.
func (y *tray) propose() {
	y.t.Helper()
	_, _, err := y.c.Propose([]Proposal{{Kind: EntryCommand, Data: []byte("x")}}, y.now)
	must(y.t, err)
}

// take returns what was sent of a type and forgets everything sent.
func (y *tray) take(t MessageType) (ms []Message) {
	for _, m := range y.sent {
		if m.Type == t {
			ms = append(ms, m)
		}
	}
	y.sent = nil
	return ms
}

// pass lets time pass.
func (y *tray) pass(d time.Duration) {
	y.now += d
	y.c.Tick(y.now)
	y.out()
}

// lead makes the core the leader of its next term with the votes of 2 and 3.
func (y *tray) lead() {
	y.t.Helper()
	y.pass(time.Second)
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
	y.answer(0)
}
