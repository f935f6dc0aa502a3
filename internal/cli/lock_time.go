package cli

import "time"

// logTimeLayout is the timestamp format of a node's log: RFC 3339 with milliseconds, in the local
// time zone.
const logTimeLayout = "2006-01-02T15:04:05.000Z07:00"

// wallClockNote is the help paragraph shared by the commands that print wall-clock times.
const wallClockNote = "Times use the same format as node logs, in this host's time zone (set TZ to\n" +
	"change it). They are computed from this host's clock and the event's age in\n" +
	"cluster time. Cluster time can omit an outage in which nodes restarted, so an\n" +
	"event before such an outage gets a later time, by up to the outage's duration."

// wallClock converts cluster times to wall-clock times. Lock events carry only cluster time, so the
// conversion uses a response's cluster time and local arrival time as the reference point.
type wallClock struct {
	now      int64 // cluster time of the response; 0 if unknown, as with release 0.1.0
	received time.Time
}

// format returns the wall-clock time of the cluster time at, or "" if it is unknown.
func (c wallClock) format(at int64) string {
	if c.now == 0 || at == 0 {
		return ""
	}
	return c.received.Add(time.Duration(at - c.now)).Format(logTimeLayout)
}
