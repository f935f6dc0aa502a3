package policy

import "time"

// Every entry costs each member two disk writes. A quiet leader therefore proposes keepalives on a
// beat, once per second, and tells each client when to send its next one (decision 0044).
const (
	beatPeriod = time.Second // part of the protocol: see SessionReply.renew_offset
	// beatGather is the time before a beat in which keepalives wait for that beat.
	beatGather = 80 * time.Millisecond
	// beatLead is the time before a beat at which keepalives should arrive. Timers fire late, not
	// early, so most of beatGather is left for delays.
	beatLead = 50 * time.Millisecond
	// beatKeepalives limits the burst at a beat.
	beatKeepalives = 256
)

// HasBeat reports whether a keepalive window leaves enough time to wait for a beat.
func HasBeat(keepaliveWindow time.Duration) bool { return keepaliveWindow >= beatGather }

// nextBeat returns the first beat after now.
func nextBeat(now time.Duration) time.Duration { return now.Truncate(beatPeriod) + beatPeriod }

// gatherUntil returns the earliest time to propose a keepalive that arrives now.
func gatherUntil(now time.Duration) time.Duration {
	if beat := nextBeat(now); beat-now <= beatGather {
		return beat
	}
	return now
}

// Beat invites clients to renew on the beat. The zero value is ready to use.
type Beat struct {
	until   time.Duration // the end of the period that invited counts
	invited int
}

// Invite returns the renew_offset for keepalives that arrive now, or 0 if this period has invited
// enough sessions. A period starts with the sessions that are already on the beat, so they keep
// their places.
func (b *Beat) Invite(now time.Duration, keepalives int) time.Duration {
	beat := nextBeat(now + beatGather)
	if until := beat - beatGather; until > b.until {
		*b = Beat{until: until}
	}
	b.invited += keepalives
	if b.invited > beatKeepalives {
		return 0
	}
	// A client rounds its interval down to the offset, so an early one must not be delayed.
	return min(beat-beatLead-now, beatPeriod)
}
