package sim

import (
	"slices"
	"time"
)

// shardEpisodes cause trouble for a while, and wait for the recovery. shardStates.sample checks them.
var shardEpisodes = []struct {
	name string
	run  func(*shardStates)
}{
	{"one failing shard", (*shardStates).failOneShard},
	{"one failing worker", (*shardStates).failOneWorker},
	{"all calls fail", (*shardStates).failAllCalls},
	{"some calls fail", (*shardStates).failSomeCalls},
	{"successful batches", (*shardStates).runBatches},
	{"short outage of a dependency", (*shardStates).interruptLongService},
	{"hung calls", (*shardStates).hangCanceledCalls},
	{"power failure", (*shardStates).failPower},
	{"all sessions end", (*shardStates).endAllSessions},
	{"restore", (*shardStates).restoreBackup},
	{"machine in a crash loop", (*shardStates).crashMachineRepeatedly},
}

// drawDefect returns a constant defect whose calls last from a millisecond to two hours.
func (s *shardStates) drawDefect(affects func(*shardCall) bool) *shardDefect {
	d := &shardDefect{affects: affects, oneIn: 1, uneven: s.chance(3), err: errShardFailed}
	d.longest = s.act.logBetween(time.Millisecond, 2*time.Hour)
	if s.chance(3) {
		d.longest = s.act.logBetween(30*time.Second, 10*time.Minute)
	}
	if d.longest < time.Second && s.chance(2) {
		d.err = nil
	}
	if d.longest > time.Hour {
		s.report.Ops["shard states: failures after an hour"]++
	}
	return d
}

// drawBatch makes the next calls return after real work. Short batches in a long run would be slow.
func (s *shardStates) drawBatch(length time.Duration) {
	s.work.batch = s.act.logBetween(max(3*time.Second, length/300), length)
}

// runDefect keeps a defect for long enough to fire the alerts, and repairs it.
func (s *shardStates) runDefect(d *shardDefect, disrupt bool) {
	length := 4*d.longest + s.between(time.Minute, 20*time.Minute)
	s.work.batch = 0
	if d.oneIn > 1 || s.chance(4) {
		s.drawBatch(length)
	}
	age := s.now
	s.work.setDefect(d)
	if d.oneIn > 1 {
		s.restartCalls()
	}
	for range s.act.intn(3) {
		at := s.between(0, length)
		s.after(at, func() { s.cluster.interrupt(electionMax) })
		if disrupt {
			s.after(s.between(length/2, length), s.disrupt)
		}
	}
	s.runUntil(s.now + length)
	s.work.setDefect(nil)
	s.work.batch = 0
	s.brokenHost = nil
	s.brokenSince = 0
	s.awaitHealth(d.longest + 3*(age+length+d.longest))
}

// disrupt interrupts calls without repairing anything.
func (s *shardStates) disrupt() {
	switch {
	case s.cluster.down:
	case s.chance(2):
		s.restartCalls()
	default:
		s.interruptCluster(2 * s.ttl)
	}
}

// restartCalls force-releases every shard.
func (s *shardStates) restartCalls() {
	s.troubledAt = s.now // the cluster knows it before the workers do
	for _, c := range s.work.calls {
		if c.isLive() {
			s.cluster.forceRelease(c.lock.name, c.lock.fence)
		}
	}
}

func (s *shardStates) interruptCluster(d time.Duration) {
	for _, machine := range s.machines() {
		s.noteCrash(machine, d)
	}
	s.disturb(d)
	s.cluster.interrupt(d)
}

func (s *shardStates) machines() (names []string) {
	for _, h := range s.hosts {
		names = append(names, h.name)
	}
	return slices.Compact(names)
}

func (s *shardStates) hostsOf(machine string) []*shardHost {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(h *shardHost) bool { return h.name != machine })
}

func anyCall(*shardCall) bool { return true }

func (s *shardStates) failOneShard() {
	number := s.act.intn(s.count)
	s.runDefect(s.drawDefect(func(c *shardCall) bool { return c.shard == number }), true)
}

func (s *shardStates) failOneWorker() {
	h := s.anyHost()
	s.brokenHost = h
	s.runDefect(s.drawDefect(func(c *shardCall) bool { return c.p.host == h }), false)
}

func (s *shardStates) failAllCalls() { s.runDefect(s.drawDefect(anyCall), true) }

func (s *shardStates) failSomeCalls() {
	d := s.drawDefect(anyCall)
	d.oneIn = 2 << s.act.intn(7)
	s.runDefect(d, true)
}

func (s *shardStates) runBatches() {
	length := s.act.logBetween(10*time.Minute, 4*time.Hour)
	s.drawBatch(length / 3)
	s.restartCalls()
	s.runUntil(s.now + length)
	s.work.batch = 0
}

// interruptLongService fails calls that may have worked for hours.
func (s *shardStates) interruptLongService() {
	s.runUntil(s.now + s.act.logBetween(5*time.Minute, 3*time.Hour))
	longest := s.act.logBetween(time.Millisecond, 5*time.Second)
	s.work.setDefect(&shardDefect{affects: anyCall, oneIn: 1, longest: longest, err: errShardFailed})
	s.runUntil(s.now + s.between(time.Second, time.Minute))
	s.work.setDefect(nil)
	s.awaitHealth(3 * s.now)
}

// hangCanceledCalls cancels calls that then hang, and leaves no other worker that waits for them.
func (s *shardStates) hangCanceledCalls() {
	for _, h := range s.hosts {
		h.hangs = true
	}
	if s.chance(2) {
		extra := &shardHost{name: "extra", shardSettings: s.hosts[0].shardSettings}
		s.launch(extra)
		s.runUntil(s.now + s.between(time.Second, s.delay))
		extra.stop()
	} else {
		for _, h := range s.hosts {
			h.stop()
		}
	}
	s.runUntil(s.now + s.between(time.Minute, 12*time.Minute))
	for _, h := range s.hosts {
		h.hangs = false
	}
	for _, c := range slices.Clone(s.calls) {
		if c.hung {
			c.hung = false
			c.finish(nil)
		}
	}
	s.disturb(0) // a stopped group has another alert, whose timer starts now
	s.runUntil(s.now + s.delay)
	s.launchHosts()
	s.awaitHealth(0)
}

// failPower crashes all workers of a machine, or of all machines, once or twice.
func (s *shardStates) failPower() {
	machines := s.machines()
	if s.chance(2) {
		machines = []string{s.anyHost().name}
	}
	for range 1 + s.act.intn(2) {
		var hosts []*shardHost
		for _, machine := range machines {
			s.noteCrash(machine, 3*s.ttl)
			hosts = append(hosts, s.hostsOf(machine)...)
		}
		s.cyclePower(hosts)
		// A probation helps only if another machine can run the shards.
		if len(s.machines()) == 1 || !slices.ContainsFunc(hosts, s.mayLoop) {
			s.await(s.ttl+shardReportDelay, "every worker to occupy a slot", func() bool {
				return !slices.ContainsFunc(hosts, func(h *shardHost) bool { return !s.isServing(h) })
			})
		}
		s.awaitHealth(0)
	}
}

// cyclePower crashes the workers together, and starts them one after another.
func (s *shardStates) cyclePower(hosts []*shardHost) {
	for _, h := range hosts {
		h.powerOff()
	}
	if s.chance(2) { // the new leader extends the sessions that have not expired yet
		s.runUntil(s.now + s.between(0, s.ttl))
		s.disturb(electionMax)
		s.cluster.interrupt(electionMax)
	}
	s.runUntil(s.now + s.act.logBetween(time.Second, 10*time.Minute))
	for _, h := range hosts {
		s.launch(h)
		s.runUntil(s.now + s.between(0, 5*time.Second))
	}
}

// isServing reports whether the host's current process holds a slot.
func (s *shardStates) isServing(h *shardHost) bool {
	for _, slot := range s.cluster.slots {
		if s.cluster.sessions[slot.Session].p == h.current {
			return true
		}
	}
	return false
}

// endAllSessions ends the sessions by an outage of the cluster or of the workers' network.
func (s *shardStates) endAllSessions() {
	d := s.between(s.ttl, 10*time.Minute)
	if s.chance(2) {
		s.interruptCluster(d)
	} else {
		for _, machine := range s.machines() {
			s.noteCrash(machine, d)
		}
		for _, h := range s.hosts {
			h.cutUntil = s.now + d
		}
		s.disturb(d)
	}
	s.runUntil(s.now + d)
	s.awaitHealth(0)
}

// restoreBackup restores a backup that may have failing shards. Its workers have been replaced by
// then, because a worker exits when it reaches another cluster.
func (s *shardStates) restoreBackup() {
	if s.chance(2) {
		s.work.setDefect(&shardDefect{affects: anyCall, oneIn: 1, longest: time.Second, err: errShardFailed})
	}
	s.runUntil(s.now + time.Minute)
	backup := s.cluster.backUp()
	s.work.setDefect(nil)
	s.runUntil(s.now + s.act.logBetween(time.Second, time.Hour))
	for _, h := range s.hosts {
		h.powerOff()
	}
	s.cluster.down = true
	s.runUntil(s.now + s.between(time.Second, 10*time.Minute))
	s.cluster.restore(backup)
	s.disturb(0)
	for _, machine := range s.machines() {
		s.noteCrash(machine, 0)
	}
	s.launchHosts()
	s.awaitHealth(0)
}

// crashMachineRepeatedly checks that counting crashes once does not hide a crash loop.
func (s *shardStates) crashMachineRepeatedly() {
	hosts := s.hostsOf(s.anyHost().name)
	uptime := s.act.logBetween(2*shardRestartDelay, 3*time.Minute)
	for end := s.now + 3*s.ttl + 3*uptime; s.now < end; {
		s.runUntil(s.now + s.between(uptime*3/4, uptime))
		s.noteCrash(hosts[0].name, 0)
		for _, h := range hosts {
			h.current.crash()
		}
	}
	if len(hosts) < len(s.hosts) {
		s.maintain(30*time.Second, "the restarted workers to wait", func() bool {
			return !slices.ContainsFunc(hosts, func(h *shardHost) bool { return !h.current.dead && s.isServing(h) })
		})
	} else {
		s.await(s.delay, "a report of the crash loop", func() bool {
			status := s.cluster.status()
			return len(status.Workers) > 0 && status.Workers[0].CrashLooping
		})
	}
	s.awaitHealth(0)
}
