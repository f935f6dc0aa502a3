package raft

import "time"

// clock computes cluster time, the timestamp of log entries, in nanoseconds since the cluster was
// created. Cluster time is the timestamp of the last log entry, from any leader, plus the monotonic
// time elapsed since this process obtained that entry. The wall clock is not used. Time without a
// leader therefore counts, unless the process restarted after it obtained the entry.
type clock struct {
	// last is the timestamp of the last log entry, and lastAt is the time at which this process
	// appended it. For an entry loaded from disk, lastAt is the process start time.
	last   int64
	lastAt time.Duration
	// anchor and anchorAt are the values of last and lastAt when this leader was elected.
	anchor   int64
	anchorAt time.Duration
}

func (k *clock) restore(last *Entry, snapshot *SnapshotMeta, now time.Duration) {
	k.lastAt = now
	switch {
	case last != nil:
		k.last = last.Time
	case snapshot != nil: // the log has no entries after the snapshot
		k.last = snapshot.Time
	}
}

// appended records the timestamp of the new last entry.
func (k *clock) appended(time int64, now time.Duration) {
	k.last = time
	k.lastAt = now
}

// anchorTerm sets the anchor for the whole term. Deriving timestamps from the last applied entry
// instead would stall cluster time under load and expire leases early after a failover.
func (k *clock) anchorTerm(now time.Duration) {
	k.anchor = k.last
	k.anchorAt = k.lastAt
}

// at returns a leader's cluster time at now. The result is never earlier than the last entry.
func (k *clock) at(now time.Duration) int64 {
	return max(k.anchor+int64(now-k.anchorAt), k.last)
}

// ClusterTime returns the current cluster time, in nanoseconds since the cluster was created. It
// returns false if this member is not the leader.
func (c *Core) ClusterTime(now time.Duration) (int64, bool) {
	if c.role != Leader {
		return 0, false
	}
	return c.clock.at(max(now, c.now)), true
}
