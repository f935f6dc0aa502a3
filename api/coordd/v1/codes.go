package coorddv1

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"
)

// CodeInfo describes one error code: its number, exit code, whether the request may be retried, and
// an explanation for users.
type CodeInfo struct {
	Code      string // value of error.code
	Number    int32  // value of error.number and of the Nats-Service-Error-Code header
	Exit      int    // exit code of the coordd command line
	Retryable bool   // the same (session, seq) may be retried after a backoff
	GoName    string // corresponding pkg/client error, or ""; a leading * denotes a type
	Meaning   string // one sentence that states the failure
	Action    string // one sentence that states the remedy
}

// Error codes. [LookupCode] describes each.
const (
	CodeBadRequest       = "BAD_REQUEST"
	CodeBadName          = "BAD_NAME"
	CodeDenied           = "DENIED"
	CodeSessionUnknown   = "SESSION_UNKNOWN"
	CodeSeqNotFound      = "SEQ_NOT_FOUND"
	CodeNotFound         = "NOT_FOUND"
	CodeWaitTimeout      = "WAIT_TIMEOUT"
	CodeDeadlineExceeded = "DEADLINE_EXCEEDED"
	CodeNotHeld          = "NOT_HELD"
	CodeRequestStale     = "REQUEST_STALE"
	CodeRequestReused    = "REQUEST_REUSED"
	CodeLimitMismatch    = "LIMIT_MISMATCH"
	CodeDeadlock         = "DEADLOCK"
	CodeSeqConflict      = "SEQ_CONFLICT"
	CodeSeqBackward      = "SEQ_BACKWARD"
	CodeRestored         = "RESTORED"
	CodeWrongCluster     = "WRONG_CLUSTER"
	CodeMemberExists     = "MEMBER_EXISTS"
	CodeLastVoter        = "LAST_VOTER"
	CodeChangeInProgress = "CHANGE_IN_PROGRESS"
	CodeSessionExpired   = "SESSION_EXPIRED"
	CodeLeaseLost        = "LEASE_LOST"
	CodeTooLarge         = "TOO_LARGE"
	CodeCountTooLarge    = "COUNT_TOO_LARGE"
	CodeNotLeader        = "NOT_LEADER"
	CodeLocked           = "LOCKED"
	CodeBusy             = "BUSY"
	CodeWindowFull       = "WINDOW_FULL"
	CodeQuota            = "QUOTA"
	CodeInternal         = "INTERNAL"
	CodeOutcomeUnknown   = "OUTCOME_UNKNOWN"
	CodeTimeout          = "TIMEOUT"
	CodeSeqExhausted     = "SEQ_EXHAUSTED"
	CodePoolFull         = "POOL_FULL"
	CodeTimeOverflow     = "TIME_OVERFLOW"
)

// NATS headers of an error response. The names are case-sensitive. ErrorCodeHeader holds the
// numeric code.
const (
	ErrorHeader     = "Nats-Service-Error"
	ErrorCodeHeader = "Nats-Service-Error-Code"
)

// codes is sorted by number.
var codes = []CodeInfo{
	{CodeBadRequest, 400, 1, false, "ErrBadRequest",
		"The request is malformed, or a value is out of range.",
		"Correct the field named in the message and send a new request."},
	{CodeBadName, 400, 1, false, "",
		"The namespace, lock, sequence or session name in the subject is invalid.",
		"Use 1 to 512 bytes of UTF-8 without control characters. Encode a name with characters outside A-Za-z0-9-_/= " +
			"as ~ followed by unpadded base64url."},
	{CodeDenied, 403, 6, false, "ErrDenied",
		"The session secret is wrong, or the user lacks permission.",
		"Use the secret that opened the session, or have an administrator grant the permission."},
	{CodeSessionUnknown, 404, 1, false, "",
		"The session ID is unknown to this cluster.",
		"Check the session ID and the cluster, or open a session."},
	{CodeSeqNotFound, 404, 1, false, "",
		"The sequence does not exist in this namespace.",
		"Create it with id.create, or correct the name."},
	{CodeNotFound, 404, 1, false, "",
		"The requested resource does not exist.",
		"Check the name."},
	{CodeWaitTimeout, 408, 3, false, "ErrWaitTimeout",
		"The request timed out waiting for the lock, and did not acquire it.",
		"Retry later, or increase the wait timeout."},
	{CodeDeadlineExceeded, 408, 1, false, "",
		"The request's not_after deadline had passed, so the request was not executed.",
		"Send a new request with a later not_after, or omit not_after."},
	{CodeNotHeld, 409, 1, false, "ErrNotHeld",
		"The session holds no lock or gapless-sequence reservation with this name and fencing token.",
		"If you already released the lock, treat this as success. Otherwise the lock was lost."},
	{CodeRequestStale, 409, 1, false, "",
		"The session has already acknowledged this seq, so its response was discarded. " +
			"For a job, the start has waited for so long that the run's mark may have expired.",
		"Use increasing seq values, and acknowledge only responses that you have received. " +
			"Keep a job's marks for longer than its starts wait."},
	{CodeRequestReused, 409, 1, false, "",
		"The seq was already used for another command.",
		"Use a new seq for each new command. Reuse a seq only to retry."},
	{CodeLimitMismatch, 409, 1, false, "",
		"The semaphore, barrier or worker pool already exists with a different size.",
		"Use the existing size. To resize a semaphore that is in use, run `coordd lock resize NAME --limit N` " +
			"(lock.resize; Resize in Go)."},
	{CodeDeadlock, 409, 1, false, "*DeadlockError", "Waiting for this lock would cause a deadlock.", "Release the locks that you hold, and always acquire locks in the same order."},
	{CodeSeqConflict, 409, 1, false, "",
		"The sequence already exists with different settings.",
		"Use the existing settings, or delete the sequence first."},
	{CodeSeqBackward, 409, 1, false, "",
		"A sequence or a worker pool's floor cannot move backward.",
		"Choose a value beyond the current position."},
	{CodeRestored, 409, 1, false, "",
		"The sequence, worker pool or timestamp source was restored from a backup, so values issued after the backup " +
			"are unknown.",
		"Set a safe starting point: `coordd seq advance` for a sequence, `coordd worker confirm` for a pool, `coordd " +
			"worker accept-clock` for timestamps."},
	{CodeWrongCluster, 409, 1, false, "",
		"The request is addressed to a different cluster.",
		"Check the address. After a restore, restart each client or create a new one."},
	{CodeMemberExists, 409, 1, false, "",
		"A member with this name or ID already exists.",
		"Choose another name, or remove the member first."},
	{CodeLastVoter, 409, 1, false, "",
		"The cluster needs this voter for its quorum, or as its only possible leader.",
		"Start the members that are down, or add another voter first."},
	{CodeChangeInProgress, 409, 1, true, "",
		"Another membership change is in progress, or a member has not been upgraded yet.",
		"Wait for the change to finish, or upgrade that member, then retry."},
	{CodeSessionExpired, 410, 1, false, "ErrSessionExpired",
		"The session has ended or was resumed by another process; this attempt was not executed.",
		"Open a new session. All locks of the old session are lost."},
	{CodeLeaseLost, 410, 1, false, "",
		"The worker lease has expired or belongs to another session.",
		"Acquire a new worker lease."},
	{CodeTooLarge, 413, 1, false, "",
		"The request or its response exceeds a size limit.",
		"Send smaller requests: the limits are 256 KiB per body and 1,024 commands per batch."},
	{CodeCountTooLarge, 413, 1, false, "",
		"The requested count exceeds the sequence's maximum range.",
		"Request no more than the sequence's max_range."},
	{CodeNotLeader, 421, 5, true, "ErrNoLeader",
		"The cluster has no leader, or this node is not the leader.",
		"Back off and retry the same request."},
	{CodeLocked, 423, 3, false, "*LockedError", "The lock is held by another session, and the request did not set a wait timeout.", "Retry later, or set a wait timeout."},
	{CodeBusy, 429, 1, true, "ErrBusy",
		"The cluster cannot serve the request yet, because of overload, a rate limit, a lagging member or an " +
			"incomplete upgrade; the request was not executed.",
		"Back off and retry the same request. After an upgrade, run `coordd upgrade finish`."},
	{CodeWindowFull, 429, 1, true, "ErrBusy",
		"The session has too many unacknowledged responses.",
		"Acknowledge the received responses in the ack field, then retry."},
	{CodeQuota, 429, 1, false, "ErrQuota",
		"A namespace or cluster quota was exceeded.",
		"Release unused locks and close unused sessions; `coordd lock unmark` deletes marks. Results " +
			"retained for idempotency keys expire after two minutes. `coordd quota get` shows the usage and limits."},
	{CodeInternal, 500, 1, false, "",
		"An internal error occurred.",
		"Check the leader's log."},
	{CodeOutcomeUnknown, 504, 1, false, "ErrOutcomeUnknown",
		"The request may or may not have been executed, and its outcome can no longer be determined.",
		"Read the current state before you continue."},
	{CodeTimeout, 504, 5, true, "",
		"The request timed out; it may or may not have been executed.",
		"Retry with the same session and seq: the request is executed at most once."},
	{CodeSeqExhausted, 507, 1, false, "",
		"The sequence has no numbers left.",
		"Create a new sequence with a larger range."},
	{CodePoolFull, 507, 1, false, "",
		"All worker IDs in the pool are leased.",
		"Wait for a lease to be released, or use a larger pool."},
	{CodeTimeOverflow, 507, 1, false, "",
		"The leader's clock is outside the ID layout's range, has jumped, or disagrees with the client's clock.",
		"Correct the clocks of the nodes and the client. If the leader's clock jumped to the correct time, run " +
			"`coordd worker accept-clock`."},
}

var codeIndex = func() map[string]int {
	m := make(map[string]int, len(codes))
	for i, c := range codes {
		m[c.Code] = i
	}
	return m
}()

// Codes returns a copy of the code table, sorted by number.
func Codes() []CodeInfo { return slices.Clone(codes) }

// LookupCode returns the description of a code. ok is false if the code is unknown.
func LookupCode(code string) (info CodeInfo, ok bool) {
	i, ok := codeIndex[code]
	if !ok {
		return CodeInfo{}, false
	}
	return codes[i], true
}

// NewError creates an Error with empty, non-nil details. An unknown code becomes INTERNAL and is
// quoted in the message. An empty message defaults to the code's meaning.
func NewError(code, message string) *Error {
	info, ok := LookupCode(code)
	if !ok {
		info, _ = LookupCode(CodeInternal)
		message = "unknown code " + code + ": " + message
	}
	if message == "" {
		message = info.Meaning
	}
	return &Error{Code: info.Code, Number: info.Number, Message: message, Retryable: info.Retryable, Details: &ErrorDetails{ExpiresIn: &durationpb.Duration{}}}
}

// FutureIndex returns the error for a read whose min_index is in the future. index is the cluster's
// current index, obtained by a linearizable read.
func FutureIndex(minIndex, index uint64) *Error {
	return NewError(CodeBadRequest, fmt.Sprintf("index %d is in the future: the cluster is at %d; use the index of an earlier response", minIndex, index))
}
