package sim

import (
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/client/lease"
)

// clientOps lists the client operations and their outcomes. Each must occur in a run of many seeds.
var clientOps = []string{
	"open", "resume", "keepalive", "close", "close an abandoned session", "acquire", "acquire with max-hold",
	"try-lock", "cancel", "release", "duplicate release", "acquire shared", "acquire permits",
	"acquire multiple locks", "reentrant acquire", "campaign", "proclaim", "hand over", "request a handover",
	"wait at a barrier", "set a latch", "count down", "wait at a latch", "concurrent readers",
	"concurrent permit holders", "multiple locks granted", "hold reentered", "reentrant hold released by one level",
	"upgrade rejected", "limit mismatch rejected", "deadlock rejected", "handed over",
	"handover to a departed waiter", "handover requested", "holder notified of a handover request", "proclaimed",
	"barrier passed", "latch opened", "client passed a barrier or latch", "lock-delay after an ended hold",
	"max-hold expired", "hold expired locally at max-hold", "command unsupported by a member",
	"state expired by ticks alone",
	"allocate", "allocate without a session", "create", "create rejected", "advance", "advance rejected", "delete",
	"sequence exhausted", "sequence cycled", "purpose rejected", "UUID generated", "UUIDv7 generated", "reserve",
	"confirm", "return a number", "returned number reissued", "reservation returned", "confirmation rejected",
	"lease a worker", "extend a worker's lease", "release a worker", "worker taken over", "lease lost", "pool full",
	"pool size mismatch rejected", "worker extension returned the current window", "clock rejected", "accept a clock",
	"clock accepted", "mismatched clock not accepted", "short worker window", "unused time returned",
	"returned time leased again", "snowflake generated", "snowflake timestamp outside the leased window",
	"millisecond borrowed", "timestamps", "timestamps after a quorum round", "timestamp window rejected",
	"query a number's origin", "restored number rejected", "restored pool rejected", "pool confirmed",
	"read a lock", "read a sequence", "stale read", "write", "forced release", "immediate forced release",
	"try-lock rejected", "granted from the queue", "granted to a departed waiter", "wait timed out", "released twice",
	"session expired", "session lost by the local clock", "session taken over", "hold taken over",
	"client notified of a session takeover", "client notified of a lost lock", "hold missing from a response",
	"renewal without lists", "gap in the events", "late write rejected", "write of an earlier holder rejected",
	"duplicate request", "response arrived too late", "no responders", "BUSY", "request to two leaders", "tick",
	"time stopped without NATS", "leader resumed serving", "leadership transfer without NATS",
	"sessions received a grace period", "response from the reply cache", "two grants in one entry",
	"client left a server without a leader", "client left a hung server", "client's server closed the connection",
	"reconnect timed out", "client probed a silent server",
	"lock.take", "lock.take retry", "lock.take rejected", "lock.take deduplicated",
	"lock.take retry executed as a new request", "retained lock.take result returned",
	"check a job's status", "acquire for a job", "job found done", "job found done under its lock", "job rejected",
	"job started", "job failed", "client died before job completion", "job completion", "late job completion",
	"job completion without a status check", "job completion under another holder's fence",
	"completion of an already completed job", "job completion under a hold that is over",
	"job completion under a hold that is lost", "job completion under a hold that is not exclusive",
	"job completion under a hold that is entered twice", "unmark", "mark deleted", "mark expired",
	"job completion unsupported by a member", "job completed after an upgrade",
	"read at any node", "read with a minimum index", "read served by a follower", "reads share a barrier",
	"barrier waits for entries", "read rejected: removed", "read rejected: recovering", "read rejected: partitioned",
	"read rejected: lagging", "read rejected: future index",
}

// serve creates the clients and the service observers.
func (w *world) serve() {
	rnd := newStream(w.opt.Seed, "clients", 0)
	w.bus.calm()
	w.schedules = isScheduleSeed(w.opt.Seed)
	w.jobs = !w.schedules && slices.Contains(jobSeeds, w.opt.Seed%jobCycle)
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
	w.rolling = rnd.chance(6) && !w.schedules
	w.parties = uint64(2 + rnd.intn(2))
	// Separate stream, so that other seeds are unaffected.
	takes := newStream(w.opt.Seed, "takes", 0)
	w.useLockTake = takes.chance(3)
	w.shortLeases = w.opt.Seed >= firstShortLeaseSeed && w.opt.Seed%shortLeaseCycle == firstShortLeaseSeed%shortLeaseCycle
	if isUpgradeSeed(w.opt.Seed) {
		w.upgrade = newUpgradeRun(w)
	}
	w.gated = isVersionSeed(w.opt.Seed) || w.upgrade != nil || w.schedules && w.opt.Seed%2 == 1
	if w.gated {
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
	if w.schedules && w.chance(2) {
		w.useSchedules(s)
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
