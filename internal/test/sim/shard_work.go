package sim

import (
	"math"
	"time"
)

// shardWork decides the fate of each call when it starts, and therefore knows which shards do their
// work. The model reads nothing from the workers or the cluster.
type shardWork struct {
	w      *shardWorld
	batch  time.Duration // the longest duration of a successful call; 0 if calls run until canceled
	defect *shardDefect  // nil if all calls do their work
	calls  []*workCall   // the latest of each shard
	tracks map[workKey]*workTrack

	changedAt time.Duration   // when a call last failed, recovered or was canceled
	idleSince []time.Duration // by shard; see neglected
}

// shardDefect makes calls fail without doing any work.
type shardDefect struct {
	affects func(*shardCall) bool
	oneIn   int           // the defect hits one in so many calls
	longest time.Duration // of a failing call
	uneven  bool          // every second call fails much sooner
	err     error         // nil for calls that return at once
}

type workCall struct {
	*shardCall
	track  *workTrack
	began  time.Duration
	ended  time.Duration
	doomed bool // the call does no work, and will fail

	idleSince time.Duration // of the shard, when the call was canceled
}

type workKey struct {
	p     *shardProcess
	shard int
}

// workTrack holds the results of one shard on one process.
type workTrack struct {
	wasted    int             // calls in a row that the current defect has failed
	failed    []time.Duration // the durations of the calls that failed since the shard last recovered
	longest   time.Duration   // of failed[1:]
	lastEnded time.Duration
}

// The bounds of docs/reference/shards.md.
const (
	shardFailuresReported = 3
	shardShortestRecovery = time.Minute
	shardLongService      = time.Hour
	shardMemory           = shardLongestAbsence + 30*time.Second
	shardRestartGap       = time.Second
)

// logBetween returns a duration whose order of magnitude is uniformly distributed.
func (s *stream) logBetween(lo, hi time.Duration) time.Duration {
	return time.Duration(float64(lo) * math.Pow(float64(hi)/float64(lo), s.float()))
}

func (k *shardWork) start(call *shardCall) {
	w := k.w
	key := workKey{call.p, call.shard}
	if k.tracks[key] == nil {
		k.tracks[key] = new(workTrack)
	}
	c := &workCall{shardCall: call, track: k.tracks[key], began: w.now}
	if w.now-c.track.lastEnded > shardMemory {
		c.track.wasted = 0
	}
	previous := k.calls[c.shard]
	k.calls[c.shard] = c
	if k.hits(c) {
		k.doom(c, k.defect.err)
	} else {
		c.track.wasted = 0
		if k.batch > 0 {
			c.p.after(c.p.rnd.between(k.batch/2, k.batch), func() { k.succeed(c) })
		}
	}
	switch {
	case !c.isHopeless():
		k.idleSince[c.shard] = w.now
	case previous.idleSince != 0 && previous.isHopeless():
		// A move between workers on which the shard has failed is no progress.
		k.idleSince[c.shard] = previous.idleSince
	}
}

func (k *shardWork) hits(c *workCall) bool {
	return k.defect != nil && k.defect.affects(c.shardCall) && c.p.rnd.chance(k.defect.oneIn)
}

// setDefect also applies a defect to the running calls.
func (k *shardWork) setDefect(d *shardDefect) {
	k.defect = d
	for _, track := range k.tracks {
		track.wasted = 0
	}
	for _, c := range k.calls {
		if c.isLive() && !c.doomed && k.hits(c) {
			k.doom(c, errShardFailed)
		}
	}
}

func (k *shardWork) doom(c *workCall, err error) {
	d := k.defect
	c.doomed = true
	took := c.p.rnd.between(d.longest/2, d.longest)
	if d.uneven && c.track.wasted%2 == 1 {
		took = c.p.rnd.logBetween(time.Microsecond, took)
	}
	c.p.after(took, func() {
		if c.canceled {
			return
		}
		k.end(c)
		c.track.addFailure(c.ended - c.began)
		if d == k.defect {
			c.track.wasted++
		}
		k.changedAt = c.ended
		k.idleSince[c.shard] = max(k.idleSince[c.shard], c.hopelessSince())
		k.w.report.Ops["shard states: failed calls"]++
		c.finish(err)
	})
}

// hopelessSince returns the end of the call if its failure was the last one that the bound allows.
func (c *workCall) hopelessSince() time.Duration {
	if c.track.wasted <= shardFailuresReported {
		return c.ended
	}
	return 0
}

func (k *shardWork) succeed(c *workCall) {
	if c.canceled || c.doomed {
		return
	}
	k.end(c)
	k.markRecovered(c.track)
	k.idleSince[c.shard] = c.ended
	k.w.report.Ops["shard states: successful calls"]++
	c.finish(nil)
}

// interrupt notes the end of a call's context.
func (k *shardWork) interrupt(call *shardCall) {
	c := k.calls[call.shard]
	if c == nil || c.shardCall != call || c.canceled || c.returned {
		return
	}
	c.idleSince = k.idleSince[c.shard]
	k.idleSince[c.shard] = k.w.now // the call may drain
	k.end(c)
	k.changedAt = c.ended
}

func (k *shardWork) end(c *workCall) {
	k.recoverIfDue(c)
	c.ended = k.w.now
	c.track.lastEnded = c.ended
}

func (k *shardWork) recoverIfDue(c *workCall) {
	if k.w.now-c.began >= c.track.recovery() {
		k.markRecovered(c.track)
	}
}

func (k *shardWork) markRecovered(t *workTrack) {
	if len(t.failed) >= shardFailuresReported {
		k.changedAt = k.w.now
	}
	t.failed = nil
	t.longest = 0
}

func (t *workTrack) addFailure(took time.Duration) {
	if len(t.failed) > 0 {
		t.longest = max(t.longest, took)
	}
	t.failed = append(t.failed, took)
}

// recovery returns how long a running call may still be reported for the earlier failures.
func (t *workTrack) recovery() time.Duration {
	longest := t.longest
	if n := len(t.failed); n > 0 && (n < shardFailuresReported || t.failed[0] <= shardLongService) {
		longest = max(longest, t.failed[0])
	}
	return max(shardShortestRecovery, 3*longest)
}

func (c *workCall) isLive() bool { return c != nil && !c.returned && !c.canceled && !c.p.dead }

// isHopeless reports whether the call does no work, like so many before it that a report is due.
func (c *workCall) isHopeless() bool { return c.doomed && c.track.wasted >= shardFailuresReported }

// neglected returns for how long a shard has had no call, or only hopeless ones.
func (k *shardWork) neglected(shard int) time.Duration {
	if c := k.calls[shard]; c.isLive() && !c.isHopeless() {
		k.idleSince[shard] = k.w.now
	}
	return k.w.now - k.idleSince[shard]
}

// isHealthy reports whether a shard does its work, and has recovered from its failures.
func (k *shardWork) isHealthy(shard int) bool {
	c := k.calls[shard]
	if c == nil || c.doomed || c.canceled || c.p.dead {
		return false
	}
	if c.returned {
		return k.w.now-c.ended < shardRestartGap
	}
	k.recoverIfDue(c)
	return len(c.track.failed) < shardFailuresReported
}
