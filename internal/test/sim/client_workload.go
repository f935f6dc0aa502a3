package sim

import (
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/client/lease"
)

// clientOps lists the client operations and their outcomes. Each must occur in a run of many seeds.
var clientOps = []string{
	"open", "resume", "keepalive", "close", "farewell", "acquire", "acquire for a while", "try", "cancel", "release", "release again",
	"acquire shared", "acquire permits", "acquire several", "acquire again", "campaign", "proclaim", "hand over", "ask for a hand-over",
	"wait at a barrier", "set a latch", "count down", "wait at a latch",
	"concurrent readers", "permits beside each other", "several locks at once", "entered again", "left a hold that was entered again",
	"upgrade refused", "another limit refused", "deadlock refused", "handed over", "hand-over to one who left", "asked for a hand-over",
	"told that a waiter asks", "proclaimed", "barrier passed", "latch opened", "let through", "delayed after its end", "max-hold over",
	"hold lost by its own end", "command that not all members know", "ended by ticks alone",
	"allocate", "allocate without a session", "create", "create refused", "advance", "advance refused", "delete", "exhausted", "cycled",
	"purpose refused", "UUID made", "UUID of version 7 made", "reserve", "confirm", "give back", "number given once more", "reservation came back",
	"confirmation refused", "lease a worker", "extend a worker's lease", "release a worker", "worker taken over", "lease lost", "pool full",
	"another pool size refused", "rectangle told again", "clock refused", "accept a clock", "clock accepted", "other clock not accepted",
	"short rectangle", "unused time returned", "returned time leased again",
	"snowflake made", "stamp refused", "millisecond borrowed", "timestamps", "timestamps after a round", "window of timestamps refused",
	"ask where a number came from", "restored number refused", "restored pool refused", "pool confirmed",
	"read a lock", "read a sequence", "stale read", "write",
	"forced release", "forced release now",
	"try refused", "granted from the queue", "granted to one who left", "wait timed out", "released twice", "session expired",
	"session lost by the local clock", "session taken over", "hold taken over", "told that another process took over", "told that a lock is lost",
	"hold missing in an answer", "renewal without lists", "gap in the events", "late write refused", "write of an earlier holder refused",
	"repeated request", "answer that comes too late", "no responders", "BUSY", "request to two leaders",
	"tick", "time stopped without NATS", "served again", "hand-over without NATS", "sessions got their grace", "answered from the reply cache",
	"two grants in one entry",
	"client left a server without a leader", "client left a hung server", "client's server closed the connection", "reconnect timed out",
	"client probed a silent server",
	"take", "take again", "take refused", "take answered by an earlier one", "take that was forgotten",
	"what became of a take was remembered",
	"look at a job", "acquire for a job", "job found done", "job found done under its lock", "job refused", "job begun", "job failed",
	"died before the mark", "done", "done too late", "done without a look", "done under another's fence", "done with what was marked",
	"done under a hold that is over", "done under a hold that is lost", "done under a hold that is not exclusive",
	"done under a hold that is entered twice", "unmark", "mark deleted", "mark expired", "job that not all members could mark",
	"marked after an upgrade",
	"read at any node", "read at least at an index", "read answered by a follower", "reads share a barrier", "barrier waits for entries",
	"read refused: removed", "read refused: recovering", "read refused: cut off", "read refused: lagging", "read refused: index of the future",
}

// serve creates the clients and the service observers.
func (w *world) serve() {
	rnd := newStream(w.opt.Seed, "clients", 0)
	w.bus.calm()
	w.jobs = slices.Contains(jobSeeds, w.opt.Seed%jobCycle)
	w.readers = slices.Contains(readerSeeds, w.opt.Seed%readerCycle)
	w.seen, w.http = newObserver(w), newHTTPWorld(w)
	// Clients usually allow for the drift of all clocks. Otherwise only fencing tokens provide
	// safety.
	w.clientDrift, w.timely = 2*w.drift/(1+w.drift)+0.005, true
	if rnd.chance(8) || w.wildClocks {
		w.clientDrift, w.timely = 0.01, false
	}
	if isGraySeed(w.opt.Seed) {
		w.clientDrift, w.timely = lease.Drift, true
	}
	w.rolling = rnd.chance(6)
	w.parties = uint64(2 + rnd.intn(2))
	// Separate stream, so that other seeds are unaffected.
	takes := newStream(w.opt.Seed, "takes", 0)
	w.useLockTake = takes.chance(3)
	w.shortLeases = w.opt.Seed >= firstShortLeaseSeed && w.opt.Seed%shortLeaseCycle == firstShortLeaseSeed%shortLeaseCycle
	if w.gated = isVersionSeed(w.opt.Seed); w.gated {
		w.rolling, w.useLockTake, w.versions = true, true, map[position]uint32{}
	}
	count := 5 + rnd.intn(16)
	if w.opt.Pace == Long {
		count = 3 + rnd.intn(4)
	}
	for i := range count {
		c := &client{w: w, number: i + 1, rnd: newStream(w.opt.Seed, "client", uint64(i)), slept: -1, pausedSince: -1}
		c.rate = 1 + w.drift*(2*c.rnd.float()-1)
		if !w.timely {
			c.rate = 1 + 0.2*(2*c.rnd.float()-1)
		}
		c.origin = c.rnd.between(0, time.Hour)
		c.sleeps = c.rnd.chance(2)
		c.ttl = c.rnd.between(time.Second, 4*time.Second)
		if w.opt.Pace == Long || c.rnd.chance(4) {
			c.ttl = c.rnd.between(10*time.Second, 30*time.Second)
		}
		if w.opt.Pace == Long && c.rnd.chance(6) {
			c.ttl = c.rnd.between(time.Second, 4*time.Second)
		}
		c.conn = newConnection(c)
		w.clients = append(w.clients, c)
		w.after(c.rnd.between(0, time.Second), c.open)
	}
}

// anyClient returns a random client.
func (w *world) anyClient() *client { return w.clients[w.act.intn(len(w.clients))] }

// use makes a random client perform one operation.
func (w *world) use() {
	c := w.anyClient()
	if c.down || c.paused {
		return
	}
	s := c.session
	c.useNumbers(w.act.intn(4))
	if c.worker != nil {
		c.worker.stamp(w.act.intn(4))
	}
	if s == nil || !s.alive() {
		if w.chance(6) {
			w.draw(c)
			return
		}
		c.open()
		return
	}
	if w.jobs && w.chance(3) {
		w.useJobs(s)
		return
	}
	lock := allLocks[w.act.intn(len(allLocks))]
	switch k := w.act.intn(52); {
	case k < 14:
		if len(s.tickets())+len(s.holds()) < mostTickets {
			w.startWait(s)
		}
	case k < 17:
		if all := s.tickets(); len(all) > 0 {
			if t := all[w.act.intn(len(all))]; !t.Withdrawn {
				s.cancel(t)
			}
		}
	case k < 20:
		if all := s.holds(); len(all) > 0 {
			all[w.act.intn(len(all))].unlock()
		}
	case k < 25:
		w.draw(c)
	case k < 30:
		c.read(query{lock: lock})
	case k < 32:
		c.read(query{lock: lock, stale: true})
	case k < 34:
		c.read(query{sequence: sequences[w.act.intn(len(sequences))].name})
	case k < 36:
		w.sequence(s, replicated.KindSeqCreate)
	case k < 37:
		w.sequence(s, replicated.KindSeqAdvance)
	case k < 38:
		if w.chance(3) {
			w.sequence(s, replicated.KindSeqDelete)
		}
	case k < 39:
		for _, h := range s.holds() {
			h.write()
		}
	case k < 40:
		if w.chance(2) {
			s.close()
		}
	case k < 43:
		w.draw(c)
	case !w.knows():
	case k < 46:
		s.reserve(denseNames[w.act.intn(len(denseNames))])
	case k < 49:
		if c.worker != nil && w.chance(4) {
			c.worker.release()
		}
		c.lease()
	default:
		c.requestTimestamps(int64(1 + w.act.intn(5)))
	}
}

// knows randomly decides whether a client sends a command that older members do not support.
func (w *world) knows() bool { return !w.rolling || w.chance(8) }

// healClients clears all client faults.
func (w *world) healClients() {
	w.bus.calm()
	for _, c := range w.clients {
		c.disconnected = false
		c.wake()
		c.start()
	}
}

// checkClients verifies at the end of a run that every client has been served since the faults were
// healed.
func (w *world) checkClients() {
	for _, c := range w.clients {
		ttl := c.ttl
		if c.session != nil {
			ttl = c.session.ttl // may differ for a session resumed from another client
		}
		if most := ttl/3 + 2*time.Second; c.lastResponseAt < w.now-most {
			w.fail("client %d with a TTL of %v got its last response at %v", c.number, ttl, c.lastResponseAt)
		}
	}
	w.seen.atEnd()
}

// openAgain periodically opens a session for each client that has none, after faults have stopped.
func (w *world) openAgain() {
	w.after(100*time.Millisecond, w.openAgain)
	for _, c := range w.clients {
		if c.session == nil && !c.paused {
			c.open()
		}
	}
}
