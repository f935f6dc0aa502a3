package machine

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"
)

// rig applies entries to a machine and checks invariants after each: the state is consistent,
// fencing tokens increase, and session events have no gaps.
type rig struct {
	t            tb
	m            *Machine
	index        uint64
	term         uint64
	now          time.Duration // cluster time
	fence        uint64        // highest fencing token issued
	lastEventSeq map[uint64]uint64
	// born is the true wall clock at cluster time 0, in Unix nanoseconds; if 0, entries carry no
	// wall clock. drift is the offset of the leader's clock.
	born, drift int64
	// last is the result of the last entry.
	last Result
}

// tb is the subset of testing.T and rapid.T that the rig uses.
type tb interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

const electionTimeout = 300 * time.Millisecond

// newRig returns a rig in term 1 that is serving, at 1 s of cluster time, with domain 7.
func newRig(t tb) *rig {
	r := &rig{t: t, m: New(), now: time.Second, lastEventSeq: map[uint64]uint64{}}
	r.elect()
	r.apply(Command{Kind: KindInit, Body: &Init{Domain: 7}})
	r.serve()
	return r
}

// entry applies one entry, a no-op if there are no commands.
func (r *rig) entry(cs ...Command) Result {
	r.t.Helper()
	r.quiet(cs...)
	r.verify()
	return r.last
}

// quiet is like entry but skips the invariant checks, which scan the whole state. It also avoids
// Helper, because benchmarks measure it.
func (r *rig) quiet(cs ...Command) Result {
	e := Entry{Index: r.index + 1, Term: r.term, Time: int64(r.now), Wall: r.wall()}
	if len(cs) > 0 {
		data, err := EncodeCommandsAs(CommandVersion, cs)
		if err != nil {
			r.t.Fatal(err)
		}
		e.Command, e.Data = true, data
	}
	r.last = r.m.Apply(e)
	if r.last.Err != nil {
		r.t.Fatal(r.last.Err)
	}
	r.index++
	return r.last
}

// big returns a rig with n held locks, 1,000 per session. Nothing in it expires.
func big(t tb, n int) *rig {
	t.Helper()
	r := &rig{t: t, m: New(), term: 1, now: 1, lastEventSeq: map[uint64]uint64{}}
	r.quiet()
	r.quiet(Command{Kind: KindInit, Body: &Init{Domain: 1}})
	const each = 1000
	for done := 0; done < n; done += each {
		p := r.newcomer(fmt.Sprint("owner-", done))
		var cs []Command
		for i := done; i < min(n, done+each); i++ {
			cs = append(cs, p.fill(acquireCommand(fmt.Sprintf("locks/%07d", i), 0)))
		}
		for _, got := range r.quiet(cs...).Replies {
			r.want(got, OK)
		}
	}
	return r
}

// newcomer opens a session with a one-day TTL, without invariant checks.
func (r *rig) newcomer(owner string) *peer {
	r.t.Helper()
	return &peer{r: r, owner: owner, id: r.quiet(openCommand(owner, 24*time.Hour, "")).Replies[0].Session.ID}
}

func (r *rig) wall() int64 {
	if r.born == 0 {
		return 0
	}
	return r.born + int64(r.now) + r.drift
}

func (r *rig) verify() {
	r.t.Helper()
	if err := r.m.check(); err != nil {
		r.t.Fatalf("after entry %d: %v", r.index, err)
	}
	for _, ev := range r.last.Events {
		if ev.Seq != r.lastEventSeq[ev.Session]+1 {
			r.t.Fatalf("event %d of session %d follows event %d", ev.Seq, ev.Session, r.lastEventSeq[ev.Session])
		}
		r.lastEventSeq[ev.Session] = ev.Seq
	}
	if f := r.m.Live().Fence(); f < r.fence {
		r.t.Fatalf("fence counter went from %d to %d", r.fence, f)
	} else {
		r.fence = f
	}
	if now := r.m.Live().Now(); now != int64(r.now) {
		r.t.Fatalf("machine's time %d, entry's %d", now, r.now)
	}
}

// apply applies one entry with one command and returns its reply.
func (r *rig) apply(c Command) Reply {
	r.t.Helper()
	return r.entry(c).Replies[0]
}

func (r *rig) elect() { r.t.Helper(); r.term++; r.entry() }

func (r *rig) serve() {
	r.t.Helper()
	r.want(r.apply(Command{Kind: KindServing, Body: &Serving{ElectionTimeout: int64(electionTimeout)}}), OK)
}

func (r *rig) tick() Result { r.t.Helper(); return r.entry(Command{Kind: KindTick}) }

// pass advances the time without applying an entry.
func (r *rig) pass(d time.Duration) *rig { r.now += d; return r }

func (r *rig) want(got Reply, code Code) Reply {
	r.t.Helper()
	if got.Code != code {
		r.t.Fatalf("reply %s, want %s (%+v)", got.Code, code, got.Detail)
	}
	if got.Code != OK && got.Detail == nil {
		r.t.Fatalf("%s without detail", got.Code)
	}
	if code == CodeWindowFull || code == CodeRequestStale {
		// Released clients parse the last word.
		if text := got.Detail.Text; !strings.HasSuffix(strings.TrimRight(text, "0123456789"), " ") {
			r.t.Fatalf("%s text is %q, want a seq as the last word", code, text)
		}
	}
	return got
}

func secretOf(owner string) (h SecretHash) {
	sum := sha256.Sum256([]byte(owner))
	copy(h[:], sum[:])
	return h
}

// peer is one client with one session.
type peer struct {
	r          *rig
	ns, owner  string // ns defaults to "ns"
	id         uint64
	generation uint64
	seq        uint64 // last used
	ack        uint64 // defaults to seq
	events     uint64 // events seen
}

func (r *rig) open(owner string, ttl time.Duration) *peer {
	r.t.Helper()
	got := r.want(r.apply(openCommand(owner, ttl, "")), OK)
	return &peer{r: r, owner: owner, id: got.Session.ID}
}

// openIn opens a session in another namespace.
func (r *rig) openIn(ns, owner string) *peer {
	r.t.Helper()
	c := openCommand(owner, time.Hour, "")
	c.Namespace = ns
	return &peer{r: r, ns: ns, owner: owner, id: r.want(r.apply(c), OK).Session.ID}
}

func openCommand(owner string, ttl time.Duration, nonce string) Command {
	c := Command{Kind: KindSessionOpen, Namespace: "ns", Secret: secretOf(owner), Body: &Open{TTL: int64(ttl), Owner: owner}}
	if nonce != "" {
		c.Body.(*Open).Nonce = []byte(nonce)
	}
	return c
}

// fill sets the envelope of the next request.
func (p *peer) fill(c Command) Command {
	p.seq++
	return p.withSeq(p.seq, c)
}

// withSeq sets the envelope of a request with a given seq.
func (p *peer) withSeq(seq uint64, c Command) Command {
	c.Namespace, c.Session, c.Secret, c.Generation = cmp.Or(p.ns, "ns"), p.id, secretOf(p.owner), p.generation
	c.Seq, c.Ack, c.EventsSeen = seq, p.ack, p.events
	return c
}

func acquireCommand(name string, wait time.Duration) Command {
	return Command{Kind: KindLockAcquire, Name: name, Body: &Acquire{Mode: Exclusive, Wait: int64(wait)}}
}

func cancelCommand(name string, ticket uint64) Command {
	return Command{Kind: KindLockCancel, Name: name, Body: &Cancel{Ticket: ticket}}
}

func releaseCommand(name string, fence uint64) Command {
	return Command{Kind: KindLockRelease, Name: name, Body: &Release{Fence: fence}}
}

func forceCommand(name string, fence uint64, now bool) Command {
	return Command{Kind: KindLockForceRelease, Namespace: "ns", Name: name, Body: &Force{Fence: fence, Reason: "ticket 4711", Now: now}}
}

const noLimit = time.Duration(NoWaitLimit)

func (p *peer) do(c Command) Reply { p.r.t.Helper(); return p.r.apply(p.fill(c)) }

// lock acquires a free lock.
func (p *peer) lock(name string) uint64 {
	p.r.t.Helper()
	got := p.r.want(p.do(acquireCommand(name, 0)), OK)
	if got.Lock.State != StateGranted {
		p.r.t.Fatalf("state %d, want granted", got.Lock.State)
	}
	return got.Lock.Fence
}

// queue waits for a held lock and returns the ticket.
func (p *peer) queue(name string, wait time.Duration) uint64 {
	p.r.t.Helper()
	got := p.r.want(p.do(acquireCommand(name, wait)), OK)
	if got.Lock.State != StateQueued {
		p.r.t.Fatalf("state %d, want queued", got.Lock.State)
	}
	return p.seq
}

func (p *peer) release(name string, fence uint64) {
	p.r.t.Helper()
	p.r.want(p.do(releaseCommand(name, fence)), OK)
}

func (p *peer) keepaliveCommand() Command {
	c := p.withSeq(0, Command{Kind: KindSessionKeepalive})
	return c
}

func (p *peer) keepalive() SessionReply {
	p.r.t.Helper()
	return *p.r.want(p.r.apply(p.keepaliveCommand()), OK).Session
}

// holder returns session and fence of the hold of a lock; 0 if it is free.
func (r *rig) holder(name string) (session, fence uint64) {
	r.t.Helper()
	l, held := r.m.Live().Lock("ns", name)
	if !held {
		return 0, 0
	}
	if len(l.Holders) != 1 {
		r.t.Fatalf("%d holders", len(l.Holders))
	}
	return l.Holders[0].Session, l.Holders[0].Fence
}

func (r *rig) wantHolder(name string, p *peer) uint64 {
	r.t.Helper()
	id := uint64(0)
	if p != nil {
		id = p.id
	}
	got, fence := r.holder(name)
	if got != id {
		r.t.Fatalf("%s is held by session %d, want %d", name, got, id)
	}
	return fence
}

// wantEvents checks the events of the last entry.
func (r *rig) wantEvents(want ...string) {
	r.t.Helper()
	kinds := map[EventKind]string{EventGranted: "granted", EventLost: "lost", EventTimedOut: "timed-out", EventSessionExpired: "expired"}
	var got []string
	for _, e := range r.last.Events {
		got = append(got, fmt.Sprintf("%d:%s:%s", e.Session, kinds[e.Kind], e.Name))
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.t.Fatalf("events %v, want %v", got, want)
	}
}
