package worker

import (
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

// ID identifies a request. The ID of an Open also identifies the session, and the ID of an Acquire
// identifies the lock and the call that runs under the lock. IDs start at 1.
type ID uint64

// Action is an effect that the driver must start. The driver responds to each action that has a
// field named ID with exactly one Result, in any order.
type Action interface{ action() }

type (
	// Open opens a session whose owner is the worker's name. The driver renews the session. The
	// Result has the cluster's number of the Session.
	Open struct {
		ID  ID
		TTL time.Duration // 0 means the client's TTL
	}
	// Close closes a session in the cluster, even if the session has expired locally.
	Close struct{ ID, Session ID }
	// Detach renews a session for the last time. Its locks and queued requests stay in the cluster.
	Detach struct{ ID, Session ID }
	// Acquire acquires a lock. The Result has the Fence.
	Acquire struct {
		ID, Session ID
		Name        string
		Metadata    map[string]string
		Shared      bool
		Try         bool // fail with Locked instead of waiting
	}
	// Release releases a lock, or acknowledges its loss. After a failure, the driver continues the
	// release in the background.
	Release struct{ ID, Lock ID }
	// List reads the group's held locks under a prefix. The Result has the Holders.
	List struct {
		ID     ID
		Prefix string
		Poll   bool // the holders' Expires may be outdated
	}
	// ReadTTL reads the TTL of a holder's session. The Result has the TTL, or 0 if the session ended.
	ReadTTL struct {
		ID     ID
		Holder Holder
	}
	// Report replaces the session's entry in the group's record. The Result has the Entries.
	Report struct {
		ID, Session ID
		Status
	}
	// Cancel abandons an Open, Acquire, List or ReadTTL. The request may still succeed.
	Cancel struct{ Request ID }
	// Mute ends or renews the subscription that causes Signaled. A worker starts with the subscription.
	Mute struct{ Muted bool }
	// Start calls the user's function. The driver cancels the call when the lock is lost, and
	// responds with one Returned.
	Start struct {
		Lock  ID
		Shard int
	}
	// Stop cancels a call.
	Stop struct {
		Lock  ID
		Cause error
	}
	// Warn logs a message with key-value pairs.
	Warn struct {
		Message  string
		Args     []any
		Severity Severity
	}
	// Exit ends the worker. Only abandoned calls may still be running, and only Warn may follow.
	Exit struct{ Err error }
)

// Severity classifies a [Warn]. The worker retries instead of exiting, so a program must see every
// warning that is not routine.
type Severity uint8

// The severities of warnings.
const (
	Routine Severity = iota
	Blocked          // a quota, a count, a name or its own failures keep the worker waiting
	Faulty           // a call failed or ignores its context
	Panic            // a call panicked
)

func (Open) action()    {}
func (Close) action()   {}
func (Detach) action()  {}
func (Acquire) action() {}
func (Release) action() {}
func (List) action()    {}
func (ReadTTL) action() {}
func (Report) action()  {}
func (Cancel) action()  {}
func (Mute) action()    {}
func (Start) action()   {}
func (Stop) action()    {}
func (Warn) action()    {}
func (Exit) action()    {}

// Input is an event for [Worker.Step].
type Input interface{ input() }

type (
	// Tick starts the worker, and reports that [Worker.Deadline] has passed. Extra ticks are harmless.
	Tick struct{}
	// Signaled reports a transition of the group's Signal lock, or a reconnect. Signals may be lost.
	Signaled struct{ Reconnected bool }
	// Shutdown makes the worker leave the group and exit with Cause.
	Shutdown struct{ Cause error }
	// Result completes a request.
	Result struct {
		ID      ID
		Code    Code
		Err     error // set unless Code is OK
		Session uint64
		Fence   uint64
		Holders []Holder
		Prompt  bool // the leader had no backlog; only an outage can have delayed the List
		TTL     time.Duration
		Entries []Entry
	}
	// Lost reports the end of a session or lock, after the Result that created it. For the locks of
	// a lost session, Lost is optional.
	Lost struct {
		ID     ID
		Err    error
		Forced bool // an operator force-released the lock
	}
	// Returned reports that a call has returned or panicked.
	Returned struct {
		Lock     ID
		Canceled bool   // the call's context was done
		Err      error  // nil if the call returned only its context's error
		Reason   string // replaces the text of Err in reports, unless empty
		Panicked bool   // Err describes a recovered panic
	}
)

func (Tick) input()     {}
func (Signaled) input() {}
func (Shutdown) input() {}
func (Result) input()   {}
func (Lost) input()     {}
func (Returned) input() {}

// Code classifies the result of a request.
type Code uint8

// Result codes.
const (
	OK        Code = iota
	Transient      // an outage, a cancellation or an unknown outcome
	Expired        // the session has ended
	Locked         // the lock, or the worker's name, is in use
	Mismatch       // live workers use another count
	Reserved       // workers with another count crashed recently, and may return
	Denied         // missing permission, or another cluster
	Full           // all slots are occupied
	Failed         // any other rejection, such as an unsupported report
	Quota          // the namespace or the cluster is at a limit
)

// Rejection is a reason for Exit that the worker determined: Locked, Mismatch or Full.
type Rejection struct {
	Code    Code
	Message string
}

func (r *Rejection) Error() string { return r.Message }

// Holder is the holder of a lock. A revoked hold has no Holder.
type Holder struct {
	shard.Lock
	Owner    string
	Session  uint64
	Fence    uint64
	Metadata map[string]string
	Since    time.Duration // cluster time of the grant
	Expires  time.Duration // cluster time at which the session expires; 0 if that time has passed
}

// Phase is the stage of a worker's membership.
type Phase uint8

// Phases. The first three have the numbers of the protocol.
const (
	Waiting Phase = iota + 1 // without a slot
	Active
	Leaving
	Exited // removes the entry
)

// Status is the part of a report that changes. The driver adds the settings from Config.
type Status struct {
	Phase    Phase
	Broken   bool // most of the shards are failing
	Failing  int
	Examples []Failure
}

// Failure is the latest error of a failing shard.
type Failure struct {
	Shard int
	Error string
}

// Entry is a worker's entry in the group's record.
type Entry struct {
	Session      uint64
	Name, Origin string
	Phase        Phase
	PhaseAge     time.Duration // time since the phase began
	Broken       bool
	Crashed      bool
	CrashAge     time.Duration // time since the cluster noticed the crash
}
