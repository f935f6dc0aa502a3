package machine

import (
	"fmt"
	"math"
	"time"
	"unicode/utf8"
)

// Bounds on what a client may send. They are checked at apply, whatever the service checked before, so
// they are part of the replicated behaviour: changing one needs a new version of the commands.
const (
	MaxOwnerBytes    = 256
	MaxMetadataBytes = 4 << 10 // keys and values together
	MaxNonceBytes    = 64
	MaxReasonBytes   = 256
	MaxValueBytes    = 4 << 10 // of an election
	MaxSealedBytes   = 128     // of a take
	MaxHolding       = 64      // fences that an acquire says to hold
	MaxNames         = 256     // of one acquire-all
	MaxLimit         = 1<<31 - 1
	MaxParties       = 10_000 // of a barrier
	MaxDelay         = int64(24 * time.Hour)
	MinMaxHold       = int64(time.Millisecond)
	MaxRemember      = int64(10 * time.Minute)
	MinKeep          = int64(time.Second) // of a mark
	MaxKeep          = int64(10 * 365 * 24 * time.Hour)

	MinTTL = int64(time.Second)
	MaxTTL = int64(24 * time.Hour)

	// Window is how many seqs, from the floor on, may be outstanding.
	Window = 1024
)

// Quotas. What exceeds one is refused with QUOTA; what exists is never evicted. A ticket counts as often as it has
// holds or places in queues: that of an acquire-all once for each of its names.
const (
	MaxSessions               = 1_000_000
	MaxSessionsPerNamespace   = 100_000
	MaxTickets                = 4_000_000 // holds and waiters, of all sessions
	MaxTicketsPerSession      = 10_000    // so that a keepalive's answer fits in a message
	MaxHoldsPerNamespace      = 2_000_000
	MaxWaitersPerNamespace    = 1_000_000
	MaxGatesPerNamespace      = 10_000 // barriers and latches
	MaxSequences              = 100_000
	MaxSequencesPerNamespace  = 10_000
	MaxPools                  = 1_000 // of workers
	MaxPoolsPerNamespace      = 100
	MaxRemembered             = 1_000_000 // takes
	MaxRememberedPerNamespace = 500_000
	MaxMarks                  = 1_000_000 // with so many no job begins
	MaxMarksPerNamespace      = 100_000
	SpareMarks                = 10_000 // beyond either, for jobs that have begun
	MaxEndedTickets           = 1024   // ends of tickets that a session hasn't acknowledged
	maxResumes                = 16     // resume nonces that a session remembers
)

// Timelines. Transitions is how many of a lock's last transitions are kept; MaxFreeTimelines of how many free locks:
// of more, those that have been free for the longest time are forgotten.
const (
	Transitions      = 16
	MaxFreeTimelines = 16_384
)

// keepalivesPerTTL is how often clients renew a session in one TTL; a grace contains one interval.
const keepalivesPerTTL = 3

// The rules on what a request has are asked twice: by the service before a command is proposed, and as the command is executed. What
// they return is wrong with it, or "".

// CheckText returns what is wrong with a text of at most so many bytes.
func CheckText(field, text string, most int) string {
	if len(text) > most {
		return tooLarge(field, len(text), most)
	}
	if !utf8.ValidString(text) {
		return field + " is not UTF-8"
	}
	return ""
}

func tooLarge(field string, n, most int) string {
	return fmt.Sprintf("%s has %d bytes, at most %d are allowed", field, n, most)
}

// CheckMetadata returns what is wrong with the metadata of a session or a hold.
func CheckMetadata(md map[string]string) string {
	total, utf := 0, true
	for k, v := range md { // sums and conjunctions: the order doesn't matter
		total += len(k) + len(v)
		utf = utf && utf8.ValidString(k) && utf8.ValidString(v)
	}
	if total > MaxMetadataBytes {
		return tooLarge("metadata", total, MaxMetadataBytes)
	}
	if !utf {
		return "metadata is not UTF-8"
	}
	return ""
}

// CheckNonce returns what is wrong with the nonce of an open or a resume.
func CheckNonce(nonce []byte) string {
	if len(nonce) > MaxNonceBytes {
		return tooLarge("nonce", len(nonce), MaxNonceBytes)
	}
	return ""
}

func metadataSize(md map[string]string) (n int) {
	for k, v := range md {
		n += len(k) + len(v) + 8
	}
	return n
}

// CheckWait returns what is wrong with a wait that has a limit. Longest is how long it may be: no client needs what a machine can do.
func CheckWait(wait, longest int64) string {
	if wait < 0 || wait > longest {
		return fmt.Sprintf("wait %v is out of range: 0s (try) to %v, or absent for no limit", time.Duration(wait), time.Duration(longest))
	}
	return ""
}

func checkWait(wait int64) string {
	if wait == NoWaitLimit {
		return ""
	}
	return CheckWait(wait, math.MaxInt64)
}

// CheckParties returns what is wrong with the number of tickets that open a barrier.
func CheckParties(n uint64) string {
	if n == 0 || n > MaxParties {
		return fmt.Sprintf("parties %d is out of range: 1 to %d", n, MaxParties)
	}
	return ""
}

// waitEnd returns the instant at which an acquire's wait ends.
func (m *Machine) waitEnd(wait int64) int64 {
	if wait == NoWaitLimit {
		return math.MaxInt64
	}
	return after(m.now, wait)
}
