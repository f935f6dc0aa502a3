package fork

import (
	"fmt"
	"math"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// Vote flags a log that conflicts with a leader's. Every storage.Log can store a vote, and releases
// up to 0.5.0 read this one as a vote for an unknown member. The value must not change.
const Vote raft.MemberID = math.MaxUint64 - 0xf04c

// Rejection is the reason that a node reports for a member that stopped because of that node's log.
const Rejection = "that member stopped, because its log conflicts with this member's, so the cluster has two histories; " +
	"keep both data directories, and see docs/reference/failures.md#two-histories"

// Check returns an error if a stored term and vote flag the log.
func Check(term uint64, vote raft.MemberID) error {
	if term == 0 || vote != Vote {
		return nil
	}
	return Error("this member stopped earlier, because its log conflicts with a leader's")
}

// Error returns an error with the evidence and the remedy. It matches ledger.ErrDiverged.
func Error(evidence string) error { return forkError(evidence) }

type forkError string

func (e forkError) Unwrap() error { return ledger.ErrDiverged }

func (e forkError) Error() string {
	return fmt.Sprintf("the cluster has two histories: %s; "+
		"keep this data directory, which may hold the only copy of acknowledged writes. "+
		"A member may have started from an old copy of its disk. "+
		"The histories can issue the same tokens and IDs (see docs/reference/failures.md#two-histories). "+
		"If the other members have a quorum, stop the clients of this member's history, "+
		"advance the counters beyond that history's values, move the directory aside, call `Node.ReplaceMember`, "+
		"and start this member with an empty directory and node.Config.Join. "+
		"To continue with this member's history instead, stop all members, move the others' directories aside, "+
		"and call `node.LoadSurvivor` with badgerlog.Options.AcceptLoss on this directory", string(e))
}
