package verb

// The Python and JavaScript clients record the same reasons as these functions. A reason has only
// an error's code, because a message can contain secrets.

// StartRejected returns the reason of an attempt that ended before the job started.
func StartRejected(code string) string { return "start rejected: " + code }

// MarkRejected returns the reason of an attempt whose lock.done was rejected.
func MarkRejected(code string) string { return "mark rejected: " + code }

// Reasons of attempts that end without an error code.
const (
	// JobStartCanceled means that the caller canceled or disconnected between the grant and the start.
	JobStartCanceled = "start canceled"
	// JobAlreadyCompleted means that the holder found a completed run whose mark has expired.
	JobAlreadyCompleted = "run was already completed"
	// JobMaxHold is also the reason that the cluster records when its own timer ends the hold.
	JobMaxHold = "max_hold"
)
