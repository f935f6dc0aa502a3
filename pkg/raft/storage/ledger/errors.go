package ledger

import (
	"errors"
	"fmt"
	"strings"
)

// Causes of a RefusedError for a directory or batch.
var (
	// ErrForeign indicates a directory that belongs to another member or cluster.
	ErrForeign = errors.New("belongs to another member or cluster")
	// ErrNoSidecar indicates a log without its hard-state file.
	ErrNoSidecar = errors.New("log exists but the hard-state file is missing")
	// ErrBadSidecar indicates that neither slot of the hard-state file is readable.
	ErrBadSidecar = errors.New("hard-state file has no readable slot")
	// ErrLogLost indicates an empty or missing log on a member that has acknowledged entries.
	ErrLogLost = errors.New("log is empty or missing, but this member has acknowledged entries")
	// ErrMismatch indicates a log and a hard-state file from different directories.
	ErrMismatch = errors.New("log and hard-state file do not match")
	// ErrVoteConflict indicates stored votes for two members in the same term.
	ErrVoteConflict = errors.New("conflicting votes in the same term")
	// ErrDamaged indicates a corrupt log.
	ErrDamaged = errors.New("log is corrupt")
	// ErrDiverged indicates a chain hash that differs from the acknowledged hash at the same
	// position.
	ErrDiverged = errors.New("log differs from previously acknowledged entries at the same position")
	// ErrJournalLost indicates a required WAL that is missing, stale, foreign or unreadable.
	ErrJournalLost = errors.New("WAL is missing, stale or corrupt")
	// ErrNewer indicates data in a format from a newer version of coordd.
	ErrNewer = errors.New("written by a newer version of coordd")
)

// RefusedError reports why a data directory cannot be opened or written, and how an operator can
// fix it.
type RefusedError struct {
	Dir    string
	Cause  error  // one of this package's sentinel errors
	Detail string // one-line description of the problem
	Advice string // remedy for the operator
}

// Error implements error.
func (e *RefusedError) Error() string {
	s := fmt.Sprintf("data directory %s: %v", e.Dir, e.Cause)
	if e.Detail != "" {
		s += ": " + e.Detail
	}
	if e.Advice != "" {
		s += " (" + rewordAdvice.Replace(e.Advice) + ")"
	}
	return s
}

// Unwrap returns the cause.
func (e *RefusedError) Unwrap() error { return e.Cause }

// AdviceReplace is the remedy for a directory whose contents cannot be trusted. Restarting with an
// empty directory is not enough, because peers reject the new incarnation until the member is
// replaced.
const AdviceReplace = "keep the directory aside and start this member with an empty one after `coordd member " +
	"replace`; where no majority is left, `coordd member recover --accept-loss` on the best copy"

// AdviceJournal is the remedy for a lost WAL that may have held the only copy of some entries.
const AdviceJournal = "put the file `journal` back as it was; otherwise " + AdviceReplace

// AdviceNewer is the remedy for a directory written by a newer version.
const AdviceNewer = "start that version, or a newer one"

// rewordAdvice converts the advice to standard terminology. The constants themselves cannot change,
// because their values are part of the released API.
var rewordAdvice = strings.NewReplacer(
	AdviceReplace, "if the other members have a quorum, move the directory aside, call `Node.ReplaceMember`, "+
		"and start this member with an empty directory; if the quorum is lost, "+
		"call `node.LoadSurvivor` with badgerlog.Options.AcceptLoss on the most up-to-date intact directory, "+
		"or `node.LoadBackup` with a backup",
	strings.TrimSuffix(AdviceJournal, AdviceReplace), "restore the original WAL file `journal`; otherwise ",
	AdviceNewer, "run the version that wrote the directory, or a newer one",
)

// Refuse returns a RefusedError with the formatted detail joined into one line.
func Refuse(dir string, cause error, advice, format string, args ...any) error {
	lines := strings.FieldsFunc(fmt.Sprintf(format, args...), func(r rune) bool { return r == '\n' || r == '\r' })
	return &RefusedError{Dir: dir, Cause: cause, Detail: strings.Join(lines, "; "), Advice: advice}
}
