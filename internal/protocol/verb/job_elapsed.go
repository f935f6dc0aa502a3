package verb

import (
	"strings"
	"time"
)

// MinScheduledKeep is the shortest default retention of the mark of a period or scheduled run.
const MinScheduledKeep = time.Hour

// ReportsElapsed reports whether a lock.once request for a resolved key should state how long its
// start has waited. Leaders up to 0.4.0 reject that field, which costs a second request, so a start
// omits it if no mark can have expired yet. A scheduled key that the caller chose needs the field,
// because the leader otherwise skips a recorded run, however long ago its mark expired.
func ReportsElapsed(waited time.Duration, hasKeep bool, chosenKey string) bool {
	return waited >= time.Second || hasKeep || HasScheduledTime(chosenKey)
}

// HasScheduledTime reports whether a job key begins like the key of a period or a scheduled run.
func HasScheduledTime(key string) bool {
	text, _, found := strings.Cut(key, "/")
	_, err := time.Parse(time.RFC3339, text)
	return found && err == nil
}
