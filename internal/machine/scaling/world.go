package main

import (
	"fmt"
	"log"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/internal/protocol/version"
)

const (
	namespace = "ns"
	second    = int64(time.Second)
	day       = int64(24 * time.Hour)
	// hot names the lock, barrier, sequence, pool or group that a dimension makes large.
	hot = "hot"
)

var (
	secret        = machine.SecretHash{1}
	clusterSecret = &machine.SetSecret{Secret: make([]byte, machine.ClusterSecretBytes)}
	born          = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()
)

// world is a machine with its clients.
type world struct {
	m     machine.Replica
	index uint64
	now   int64
	names int
	size  int // of the dimension

	main, other *session // main is the session that a dimension makes large
	items       []item   // what the dimension has created, in order
	cleanups    []func()
}

// item is a hold, a ticket or another object, with the reply that created it.
type item struct {
	*session
	ticket uint64
	reply  machine.Reply
}

func (i item) fence() uint64 { return i.reply.Lock.Fence }

func newWorld() *world {
	w := &world{m: machine.NewReplica(), now: second}
	w.do(command(machine.KindInit, "", &machine.Init{Domain: 1}))
	w.do(command(machine.KindServing, "", &machine.Serving{}))
	w.do(machine.FinishCommand(version.Current))
	w.do(command(machine.KindSetSecret, "", clusterSecret))
	w.do(command(machine.KindEnableJobs, "", nil))
	w.main = w.open(day)
	w.other = w.open(day)
	return w
}

func command(kind machine.Kind, name string, body machine.Body) machine.Command {
	return machine.Command{Kind: kind, Namespace: namespace, Name: name, Secret: secret, Body: body}
}

// upToDate is the audience of clients that know their holds.
type upToDate struct{}

// NeedsList implements machine.Audience.
func (upToDate) NeedsList(_ uint64, holds fenceset.Digest) bool { return holds == fenceset.None }

func (w *world) wall() int64 { return born + w.now }

// entry returns the next log entry.
func (w *world) entry(commands ...machine.Command) machine.Entry {
	data, err := machine.EncodeCommandsAs(machine.CommandVersion, commands)
	if err != nil {
		log.Fatalf("failed to encode the commands: %v", err)
	}
	w.index++
	return machine.Entry{
		Index: w.index, Term: 1, Time: w.now, Wall: w.wall(), Command: true, Data: data, Audience: upToDate{},
	}
}

func (w *world) apply(c machine.Command) machine.Result { return w.m.Apply(w.entry(c)) }

// expect ends the program if a command had another result, because its work would prove nothing.
func (w *world) expect(code machine.Code, r machine.Result) {
	if r.Err != nil {
		log.Fatalf("Apply returned %v, want no error", r.Err)
	}
	for _, reply := range r.Replies {
		if reply.Code != code {
			log.Fatalf("Apply returned %v (%+v), want %v", reply.Code, reply.Detail, code)
		}
	}
}

// do applies a command that must succeed.
func (w *world) do(c machine.Command) machine.Reply {
	r := w.apply(c)
	w.expect(machine.OK, r)
	return r.Replies[0]
}

// fresh returns a name that was never used.
func (w *world) fresh() string {
	w.names++
	return fmt.Sprintf("n%06d", w.names)
}

// later registers a step that restores the dimension after a measurement.
func (w *world) later(f func()) { w.cleanups = append(w.cleanups, f) }

func (w *world) undo() {
	for _, f := range w.cleanups {
		f()
	}
	w.cleanups = nil
}

// fill calls add n times, with sessions that stay small.
func (w *world) fill(n int, add func(s *session) item) {
	var s *session
	for i := range n {
		if i%16 == 0 {
			s = w.open(day)
		}
		w.items = append(w.items, add(s))
	}
}

// replace removes one of the items from the list, and replaces it after the measurement.
func (w *world) replace(i int, add func(s *session) item) item {
	old := w.items[i]
	w.items = append(w.items[:i], w.items[i+1:]...)
	w.later(func() { w.items = append(w.items, add(w.open(day))) })
	return old
}

func (w *world) middle() int { return len(w.items) / 2 }

// tick returns a command that lets the deadlines of the next second expire.
func (w *world) tick() machine.Command {
	w.now += second
	return command(machine.KindTick, "", nil)
}

// session is a client's side of a session.
type session struct {
	w              *world
	namespace      string
	id, generation uint64
	seq            uint64
	ack            uint64 // 0 acknowledges all earlier requests
}

func openCommand(ttl int64) machine.Command {
	return command(machine.KindSessionOpen, "", &machine.Open{TTL: ttl, Owner: "owner"})
}

func (w *world) open(ttl int64) *session { return w.openIn(namespace, ttl) }

func (w *world) openIn(ns string, ttl int64) *session {
	c := openCommand(ttl)
	c.Namespace = ns
	return &session{w: w, namespace: ns, id: w.do(c).Session.ID}
}

// unnumbered returns a command of the session that has no seq.
func (s *session) unnumbered(kind machine.Kind, name string, body machine.Body) machine.Command {
	c := command(kind, name, body)
	c.Namespace = s.namespace
	c.Session = s.id
	c.Generation = s.generation
	c.Ack = s.ack
	c.EventsSeen, _ = s.w.m.Live().LastEvent(s.namespace, s.id)
	return c
}

// request returns the session's next request.
func (s *session) request(kind machine.Kind, name string, body machine.Body) machine.Command {
	s.seq++
	c := s.unnumbered(kind, name, body)
	c.Seq = s.seq
	return c
}

// do applies the session's latest request, which must succeed.
func (s *session) do(c machine.Command) item { return item{s, c.Seq, s.w.do(c)} }
