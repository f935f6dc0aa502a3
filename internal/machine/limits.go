package machine

import (
	"fmt"
	"math"
	"time"
	"unicode/utf8"
)

// Limits on client requests. Apply enforces them regardless of the service's earlier checks, so
// they are part of the replicated behavior: changing one requires a new command version.
const (
	// MaxOwnerBytes limits the length of a session's owner.
	MaxOwnerBytes = 256
	// MaxMetadataBytes limits the total size of metadata keys and values.
	MaxMetadataBytes = 4 << 10
	// MaxNonceBytes limits the length of a nonce.
	MaxNonceBytes = 64
	// MaxReasonBytes limits the length of a force-release reason.
	MaxReasonBytes = 256
	// MaxValueBytes limits the size of an election value.
	MaxValueBytes = 4 << 10
	// MaxSealedBytes limits the size of Take.Sealed.
	MaxSealedBytes = 128
	// MaxHolding limits the fencing tokens in Acquire.Holding.
	MaxHolding = 64
	// MaxNames limits the locks per acquire-all.
	MaxNames = 256
	// MaxLimit is the largest semaphore limit.
	MaxLimit = 1<<31 - 1
	// MaxParties limits the parties per barrier.
	MaxParties = 10_000
	// MaxDelay is the longest lock-delay.
	MaxDelay = int64(24 * time.Hour)
	// MinMaxHold is the shortest max-hold.
	MinMaxHold = int64(time.Millisecond)
	// MaxRemember is the maximum retention time of a lock.take result.
	MaxRemember = int64(10 * time.Minute)
	// MinKeep is the minimum retention time of a mark.
	MinKeep = int64(time.Second)
	// MaxKeep is the maximum retention time of a mark.
	MaxKeep = int64(10 * 365 * 24 * time.Hour)

	// MinTTL is the shortest session TTL.
	MinTTL = int64(time.Second)
	// MaxTTL is the longest session TTL.
	MaxTTL = int64(24 * time.Hour)

	// Window is the maximum number of outstanding seqs, counted from the floor.
	Window = 1024
)

// Quotas. A request that would exceed one is rejected with QUOTA; existing state is never evicted.
// A ticket counts once per hold or queue position, so an acquire-all counts once per name.
const (
	// MaxSessions limits the sessions in the cluster.
	MaxSessions = 1_000_000
	// MaxSessionsPerNamespace limits the sessions in one namespace.
	MaxSessionsPerNamespace = 100_000
	// MaxTickets limits the holds and waiters across all sessions.
	MaxTickets = 4_000_000
	// MaxTicketsPerSession limits a session's holds and waiters, so that a keepalive response fits
	// in one message.
	MaxTicketsPerSession = 10_000
	// MaxHoldsPerNamespace limits the holds in one namespace.
	MaxHoldsPerNamespace = 2_000_000
	// MaxWaitersPerNamespace limits the waiters in one namespace.
	MaxWaitersPerNamespace = 1_000_000
	// MaxBarriersAndLatches limits the barriers and latches in one namespace.
	MaxBarriersAndLatches = 10_000
	// MaxSequences limits the sequences in the cluster.
	MaxSequences = 100_000
	// MaxSequencesPerNamespace limits the sequences in one namespace.
	MaxSequencesPerNamespace = 10_000
	// MaxPools limits the worker pools in the cluster.
	MaxPools = 1_000
	// MaxPoolsPerNamespace limits the worker pools in one namespace.
	MaxPoolsPerNamespace = 100
	// MaxRemembered limits the retained acquire records in the cluster.
	MaxRemembered = 1_000_000
	// MaxRememberedPerNamespace limits the retained acquire records in one namespace.
	MaxRememberedPerNamespace = 500_000
	// MaxSpent limits the spent nonces in the cluster. At the limit, acquire records are retained
	// in full.
	MaxSpent = 12_000_000
	// MaxSpentPerNamespace is the corresponding limit for one namespace.
	MaxSpentPerNamespace = 6_000_000
	// MaxMarks limits the marks in the cluster. New jobs are rejected at the limit.
	MaxMarks = 1_000_000
	// MaxMarksPerNamespace is the corresponding limit for one namespace.
	MaxMarksPerNamespace = 100_000
	// SpareMarks is the headroom above both mark limits for jobs that are already running.
	SpareMarks = 10_000
	// MaxQuotas limits the quota records, including the default record.
	MaxQuotas = 1_000
	// MaxEndedTickets limits the unacknowledged ended tickets per session.
	MaxEndedTickets = 1024
	maxResumes      = 16 // resume nonces kept per session
)

// Reserves of a full namespace, for the requests that free or keep state. See quota_reserves.go.
const (
	// SpareBriefSessions limits the cleanup sessions with a TTL of up to BriefCleanupTTL.
	SpareBriefSessions = 256
	// BriefCleanupTTL suffices for a cleanup session that its owner closes after one command.
	BriefCleanupTTL = int64(30 * time.Second)
	// SpareRetainedSessions limits the other cleanup sessions.
	SpareRetainedSessions = 1024
	// RetainedCleanupTTL is the longest TTL with which a cleanup session can use the reserve.
	RetainedCleanupTTL = int64(2 * time.Minute)
	// SpareBlockedKeys limits the canceled keys that had no pending request.
	SpareBlockedKeys = 1024
	// SpareValueBytes is the room in which the values of leaders can grow.
	SpareValueBytes = 256 << 10
)

// Limits of job records. Reaching a byte limit never rejects a request.
const (
	// MaxJobAttempts is the number of attempts kept per job.
	MaxJobAttempts = 10
	// MaxJobSpans is the number of series of missed runs kept per job, and that of failed runs.
	MaxJobSpans = 10
	// JobReportWindow is how long a job is reported for a run that it left missed or failed.
	JobReportWindow = int64(30 * time.Minute)
	// MaxJobReasonBytes limits the length of an attempt's reason.
	MaxJobReasonBytes = 128
	// MaxJobBytes limits the memory of the job records in the cluster.
	MaxJobBytes = 64 << 20
	// MaxJobBytesPerNamespace is the corresponding limit for one namespace.
	MaxJobBytesPerNamespace = 8 << 20
	// JobRetention, plus twice the length in the job's key, is how long a record is kept after the
	// last attempt.
	JobRetention = int64(35 * 24 * time.Hour)
)

// Limits of the records of shard groups. Package shard has the limits of a report.
const (
	// MaxShardCrashes is the number of crashed entries kept per group.
	MaxShardCrashes = 64
	// MaxShardBytes limits the memory of the records in the cluster.
	MaxShardBytes = 64 << 20
	// MaxShardBytesPerNamespace is the corresponding limit for one namespace.
	MaxShardBytesPerNamespace = 8 << 20
	// ShardRetention is how long a record is kept after the group's last worker has ended.
	ShardRetention = int64(7 * 24 * time.Hour)
	// ShardCountWait is how long a worker with another count waits for a crashed group to return.
	ShardCountWait = int64(2 * time.Minute)
)

// Timeline limits.
const (
	// Transitions is the number of transitions kept per lock.
	Transitions = 16
	// MaxFreeTimelines is the number of free locks whose timelines are kept. The lock that has been
	// free the longest is evicted first, unless its namespace is within its fair share.
	MaxFreeTimelines = 16_384
)

// keepalivesPerTTL is the number of keepalives that a client sends per TTL. The grace period
// includes one keepalive interval.
const keepalivesPerTTL = 3

// Requests are validated twice: by the service before it proposes a command, and by the machine
// when it executes the command. The Check functions return the error text, or "" if the value is
// valid.

// CheckText checks that text is valid UTF-8 and within the given size limit, in bytes.
func CheckText(field, text string, maxBytes int) string {
	if len(text) > maxBytes {
		return tooLarge(field, len(text), maxBytes)
	}
	if !utf8.ValidString(text) {
		return field + " is not valid UTF-8"
	}
	return ""
}

func tooLarge(field string, n, maxBytes int) string {
	return fmt.Sprintf("%s too large: %d bytes (limit %d)", field, n, maxBytes)
}

// CheckMetadata validates the metadata of a session or hold.
func CheckMetadata(md map[string]string) string {
	total, utf := 0, true
	for k, v := range md { // iteration order does not affect the result
		total += len(k) + len(v)
		utf = utf && utf8.ValidString(k) && utf8.ValidString(v)
	}
	if total > MaxMetadataBytes {
		return tooLarge("metadata", total, MaxMetadataBytes)
	}
	if !utf {
		return "metadata is not valid UTF-8"
	}
	return ""
}

// CheckNonce validates the nonce of an open or resume.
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

// CheckWait checks that a finite wait duration does not exceed longest. The service passes a lower
// limit than the machine supports.
func CheckWait(wait, longest int64) string {
	if wait < 0 || wait > longest {
		return fmt.Sprintf("invalid wait %v: must be between 0s (try) and %v; omit it to wait indefinitely",
			time.Duration(wait), time.Duration(longest))
	}
	return ""
}

func checkWait(wait int64) string {
	if wait == NoWaitLimit {
		return ""
	}
	return CheckWait(wait, math.MaxInt64)
}

// CheckParties validates the number of parties of a barrier.
func CheckParties(n uint64) string {
	if n == 0 || n > MaxParties {
		return fmt.Sprintf("invalid parties %d: must be between 1 and %d", n, MaxParties)
	}
	return ""
}

// waitEnd returns the wait deadline for a request that is queued now.
func (m *Machine) waitEnd(wait int64) int64 {
	if wait == NoWaitLimit {
		return math.MaxInt64
	}
	return after(m.now, wait)
}
