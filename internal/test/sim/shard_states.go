package sim

import (
	"fmt"
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
)

// FirstShardStateSeed starts the million seeds that compare a shard group's state with its work.
const FirstShardStateSeed = 15_000_000

func isShardStateSeed(seed uint64) bool {
	return seed/FirstHTTPSeed == FirstShardStateSeed/FirstHTTPSeed
}

// The durations of docs/shards.md and docs/alerts.md.
const (
	shardReportDelay = 15 * time.Second
	shardCrashWindow = 30 * time.Minute
	shardGroupAlert  = 5 * time.Minute
	shardBrokenAlert = 10 * time.Minute
	shardBrokenRange = 5 * time.Minute

	shardSampleInterval = 5 * time.Second
	shardScrapeInterval = 30 * time.Second
)

// alertNeed is what the model expects of an alert.
type alertNeed uint8

const (
	alertOptional alertNeed = iota
	alertRequired
	alertForbidden
)

// shardScrape holds the groups that a scrape counts, and the expected alerts.
type shardScrape struct {
	leader string // empty during an outage
	groups []replicated.ShardGroupInfo
	group  alertNeed // the alerts of a group that is not ok
	broken alertNeed // the alert of a broken worker
}

// shardStates compares what the cluster reports with what shardWork knows.
type shardStates struct {
	*shardWorld
	delay time.Duration // the bound for a report to follow the work

	crashes        map[string][]time.Duration // when events crashed each machine, in cluster time
	disturbedUntil time.Duration              // the workers and the cluster cannot communicate
	troubledAt     time.Duration              // the last sample at which a report was justified
	unevenAt       time.Duration              // the last sample at which a worker lacked its slot
	brokenHost     *shardHost                 // its only worker fails every call
	brokenSince    time.Duration              // 0 until a report of that worker is due
}

// runShardStates runs a few episodes with one kind of trouble each, and checks the state throughout.
func runShardStates(base *world) {
	w := newShardWorld(base)
	w.ttl = w.seconds(5, 40)
	var drain time.Duration
	if w.chance(3) {
		drain = w.seconds(1, 30)
	}
	// The workers of a machine share its name, and therefore their origin.
	for machine := range 1 + w.act.intn(3) {
		workers := []int{1, 1, 2, 3}[w.act.intn(4)]
		named := workers == 1 && w.chance(2)
		for range min(workers, 4-len(w.hosts)) {
			settings := shardSettings{named: named, drain: drain}
			w.hosts = append(w.hosts, &shardHost{name: fmt.Sprint("h", machine), shardSettings: settings})
		}
	}
	w.setCount(len(w.hosts) + w.act.intn(5))
	w.work = &shardWork{
		w:         w,
		calls:     make([]*workCall, w.count),
		tracks:    map[workKey]*workTrack{},
		idleSince: make([]time.Duration, w.count),
	}
	s := &shardStates{shardWorld: w, delay: w.ttl + 2*drain + shardReportDelay, crashes: map[string][]time.Duration{}}

	w.cluster.elect()
	w.after(shardSampleInterval, s.sample)
	w.launchHosts()
	s.awaitHealth(0)
	first := int(w.opt.Seed % uint64(len(shardEpisodes)))
	for _, i := range []int{first, w.act.intn(len(shardEpisodes))} {
		w.enter(shardEpisodes[i].name)
		shardEpisodes[i].run(s)
	}
	w.runUntil(w.now + shardBrokenRange + 2*time.Minute)
}

// sample checks the reported state, and passes each scrape on.
func (s *shardStates) sample() {
	s.after(shardSampleInterval, s.sample)
	neglected := s.neglected()
	healthy := s.healthy()
	var scrape shardScrape
	if !s.cluster.down {
		s.checkState(neglected, healthy)
		scrape.leader = fmt.Sprint("n", s.cluster.term%3)
		scrape.group = need(neglected > s.delay+shardGroupAlert+shardScrapeInterval, healthy > s.delay)
		scrape.broken = need(s.broken() > s.delay+shardBrokenAlert+shardScrapeInterval,
			min(healthy, s.now-s.unevenAt) > s.delay+shardBrokenRange+shardScrapeInterval)
	}
	if s.now%shardScrapeInterval == 0 && s.opt.scrapeShards != nil {
		scrape.groups = s.cluster.machine.Live().ShardGroups(shardNamespace, s.cluster.now())
		s.opt.scrapeShards(scrape)
	}
}

func need(required, forbidden bool) alertNeed {
	switch {
	case required:
		return alertRequired
	case forbidden:
		return alertForbidden
	}
	return alertOptional
}

func (s *shardStates) checkState(neglected, healthy time.Duration) {
	status := s.cluster.status()
	if neglected > s.delay {
		s.report.Ops["shard states: report required"]++
		if status.Health == shard.OK {
			s.fail("%s: the group is ok after a shard did no work for %v, want a report within %v; %s",
				s.stage, neglected, s.delay, s.describe())
		}
	}
	if healthy > s.delay {
		s.report.Ops["shard states: report forbidden"]++
		if status.Health != shard.OK {
			s.fail("%s: the group has the status %+v after all shards worked for %v, want ok; %s",
				s.stage, status.Summary, healthy, s.describe())
		}
	}
	for _, worker := range status.Workers {
		i := slices.IndexFunc(s.processes, func(p *shardProcess) bool { return p.name == worker.Name })
		if worker.CrashLooping && i >= 0 && !s.mayLoop(s.processes[i].host) {
			record, _ := s.cluster.machine.Live().ShardRecord(shardNamespace, s.group)
			s.fail("%s: %s is crash-looping after at most one crash of its host, want two; entries: %+v",
				s.stage, worker.Name, record.Entries)
		}
	}
}

// neglected returns the longest time for which a shard's work has been reportable.
func (s *shardStates) neglected() (longest time.Duration) {
	for number := range s.count {
		longest = max(longest, s.work.neglected(number))
	}
	return min(longest, s.now-s.disturbedUntil)
}

// healthy returns for how long nothing has justified a report.
func (s *shardStates) healthy() time.Duration {
	for number := range s.count {
		if !s.work.isHealthy(number) {
			s.troubledAt = s.now
		}
	}
	for _, h := range s.hosts {
		if s.cluster.slotsOf(h) != 1 {
			s.unevenAt = s.now
		}
		// A worker in a crash loop is reported for a minute after it occupies a slot.
		if s.mayLoop(h) && s.now < s.cluster.slotsChanged+time.Minute {
			s.troubledAt = s.now
		}
	}
	return s.now - max(s.troubledAt, s.work.changedAt, s.disturbedUntil)
}

// broken returns for how long the report of a broken worker has been due.
func (s *shardStates) broken() time.Duration {
	if s.brokenHost == nil {
		return 0
	}
	if s.brokenSince == 0 {
		own := slices.DeleteFunc(slices.Clone(s.work.calls), func(c *workCall) bool { return c.p.host != s.brokenHost })
		if len(own) == 0 || slices.ContainsFunc(own, func(c *workCall) bool { return !c.isHopeless() }) {
			return 0
		}
		s.brokenSince = s.now
	}
	return s.now - s.brokenSince
}

// noteCrash records one event that crashes workers of a machine, whose sessions end within d.
func (s *shardStates) noteCrash(machine string, d time.Duration) {
	s.crashes[machine] = append(s.crashes[machine], time.Duration(s.cluster.now())+d+2*s.ttl)
}

// mayLoop reports whether two recent events have crashed workers of the host's machine.
func (s *shardStates) mayLoop(h *shardHost) bool {
	events := s.crashes[h.name]
	return len(events) >= 2 && time.Duration(s.cluster.now())-events[len(events)-2] < shardCrashWindow
}

// disturb suspends the checks for d, because no report can follow the work.
func (s *shardStates) disturb(d time.Duration) { s.disturbedUntil = max(s.disturbedUntil, s.now+d) }

// awaitHealth waits until every worker has its slot, and the checks have confirmed the recovery.
func (s *shardStates) awaitHealth(recovery time.Duration) {
	s.troubledAt = s.now
	for _, track := range s.work.tracks { // a shard can return to a worker on which it failed earlier
		recovery = max(recovery, track.recovery())
	}
	limit := s.now + recovery + 2*shardLongestAbsence
	for s.now-max(s.troubledAt, s.work.changedAt, s.disturbedUntil, s.unevenAt) < s.delay+2*shardSampleInterval {
		s.require(s.now < limit, "all workers to do their work again")
		s.runUntil(s.now + shardSampleInterval)
	}
}
