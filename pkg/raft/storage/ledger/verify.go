package ledger

import (
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// CheckOwner rejects a directory that belongs to another member or cluster.
func CheckOwner(dir string, stored, expected Identity) error {
	advice := fmt.Sprintf("the directory is intact: use it with the badgerlog.Options.Member of %s "+
		"and badgerlog.Options.ClusterName %s, "+
		"or specify a different badgerlog.Options.Dir", stored.MemberName, stored.ClusterName)
	if stored.ClusterName != expected.ClusterName {
		return Refuse(dir, ErrForeign, advice, "found cluster %q, expected %q", stored.ClusterName, expected.ClusterName)
	}
	if stored.Member != expected.Member {
		return Refuse(dir, ErrForeign, advice, "found member %q (%s), expected %q (%s)",
			stored.MemberName, stored.Member, expected.MemberName, expected.Member)
	}
	return nil
}

// Files summarizes the files of a log's key-value store before it is opened.
type Files struct {
	Path  string
	Index bool // the manifest exists; without it, the store opens empty
	Data  int  // number of files that contain keys
	All   int
}

// CheckNew returns an error if a log exists without a hard-state file. That file is always created
// before the log, so it must have been lost and must not be recreated.
func CheckNew(dir string, f Files) error {
	if f.All == 0 {
		return nil
	}
	return Refuse(dir, ErrNoSidecar, "restore the original hard-state file `sidecar`; otherwise "+AdviceReplace,
		"%s contains %d files", f.Path, f.All)
}

// CheckFiles rejects a key-value store that once held data but would open empty.
func CheckFiles(dir, index string, f Files, m raft.Mark) error {
	if f.Index || f.Data == 0 && m == (raft.Mark{}) {
		return nil
	}
	return Refuse(dir, ErrLogLost, AdviceReplace,
		"%s is missing from %s, which contains %d data files; acknowledged up to index %d, term %d",
		index, f.Path, f.Data, m.Last, m.LastTerm)
}

// ReadRecord decodes and validates a log's record and verifies its owner.
func ReadRecord(value []byte, member raft.MemberID, incarnation raft.Incarnation) (Record, error) {
	rec, err := ParseRecord(value)
	switch {
	case errors.Is(err, ErrNewer):
		return rec, fmt.Errorf("failed to read hard state: %w", err)
	case err != nil:
		return rec, fmt.Errorf("failed to read hard state: %w: %w", err, ErrDamaged)
	case !rec.valid():
		return rec, fmt.Errorf("inconsistent hard state: %w", ErrDamaged)
	case rec.Incarnation != incarnation:
		return rec, fmt.Errorf("log has incarnation %s, hard-state file has %s: %w",
			rec.Incarnation, incarnation, ErrMismatch)
	case rec.Member != member:
		return rec, fmt.Errorf("log has member ID %s, hard-state file has %s: %w", rec.Member, member, ErrMismatch)
	}
	return rec, nil
}

// NoRecord returns the record of an empty log, for a store that has no record. It returns
// ErrDamaged if the store contains entries.
func NoRecord(entries bool) (Record, error) {
	if entries {
		return Record{}, fmt.Errorf("found entries but no log bounds: %w", ErrDamaged)
	}
	return Record{First: 1}, nil
}

// RefuseUnread converts the errors of ReadRecord and NoRecord to a RefusedError, and returns other
// errors unchanged.
func RefuseUnread(dir string, err error) error {
	if errors.Is(err, ErrNewer) {
		return Refuse(dir, ErrNewer, AdviceNewer, "%v", err)
	}
	for _, cause := range []error{ErrDamaged, ErrMismatch} {
		if errors.Is(err, cause) {
			return Refuse(dir, cause, AdviceReplace, "%v", err)
		}
	}
	return err
}

// Judge is like Replay.Judge for a log without a WAL.
func Judge(dir string, slots *Slots, rec *Record, stored bool, s *Scan) (*Ledger, error) {
	return noReplay(rec).Judge(dir, slots, rec, stored, s)
}

// Judge validates a scanned log against the hard-state file and the WAL. Call it after replaying
// the writes in p. It returns either a RefusedError or a Ledger; the caller must persist the
// Ledger's state as directed by Settle or TakeJournal.
func (p *Replay) Judge(dir string, slots *Slots, rec *Record, stored bool, s *Scan) (*Ledger, error) {
	now := slots.Latest
	ballots := []ballot{{rec.HardState.Term, rec.HardState.Vote}, {now.Term, now.Vote}}
	promise := max(rec.HardState.Promise, now.Promise)
	others := slots.superseded
	if slots.Older != nil {
		others = &superseded{*slots.Older, others}
	}
	for o := others; o != nil; o = o.before {
		ballots = append(ballots, ballot{o.Term, o.Vote})
		promise = max(promise, o.Promise)
	}
	best, err := combine(ballots...)
	if err != nil {
		return nil, Refuse(dir, ErrVoteConflict, AdviceReplace, "%v", err)
	}
	if marksConflict(rec.Base, now.Mark) {
		return nil, Refuse(dir, ErrDiverged, AdviceReplace, "log base at index %d, term %d", rec.Base.Last, rec.Base.LastTerm)
	}
	recovering := target(s, p, rec, now.Mark)
	if s.End.Last == 0 && recovering != nil {
		return nil, Refuse(dir, ErrLogLost, AdviceReplace, "no readable entries; acknowledged up to index %d, term %d",
			recovering.Last, recovering.LastTerm)
	}
	hs := raft.HardState{Term: best.term, Vote: best.vote, Promise: promise, Commit: min(rec.HardState.Commit, s.End.Last)}
	if s.Broken != nil {
		// Entries before the corruption may also be stale, so relearn the commit index from the
		// leader.
		hs.Commit = rec.Base.Last
	}
	g := &Ledger{Dir: dir, Record: *rec, Slot: now, Recovering: recovering, configs: s.Configs, sidecar: slots.last,
		recordDirty: !stored || hs != rec.HardState || s.End != rec.End || p.links != rec.Journal}
	g.Record.HardState = hs
	g.Record.End = s.End
	g.Record.Journal = p.links
	g.Record.Member = now.Owner.Member
	g.Record.Incarnation = now.Owner.Incarnation
	return g, nil
}

// State returns the storage.State of a newly opened log.
func (g *Ledger) State(s *Scan) storage.State {
	r := &g.Record
	st := storage.State{
		HardState: r.HardState, Base: r.Base, First: r.First, Last: r.End.Last, LastTerm: r.End.LastTerm,
		Runs: s.Runs, Config: s.Config, ConfigPrev: s.ConfigPrev,
		Incarnation: r.Incarnation, ClusterID: g.clusterID(g.markBehind(r.End, false)),
	}
	if g.Recovering != nil {
		m := *g.Recovering
		st.Recovering = &m
	}
	return st
}

// ballot is a term and the vote cast in that term.
type ballot struct {
	term uint64
	vote raft.MemberID
}

// combine returns the ballot with the highest term, preferring a vote to no vote. Different votes
// in one term are an error regardless of their order, because they mean that a node with another
// data directory has acted as this member.
func combine(ballots ...ballot) (ballot, error) {
	var best ballot
	for i, b := range ballots {
		for _, o := range ballots[:i] {
			if o.term == b.term && o.vote != 0 && b.vote != 0 && o.vote != b.vote {
				return best, fmt.Errorf("voted for both %s and %s in term %d", o.vote, b.vote, b.term)
			}
		}
		if b.term > best.term || b.term == best.term && b.vote != 0 {
			best = b
		}
	}
	return best, nil
}

// target returns the mark that the member must reach to complete recovery, or nil if the log
// already contains it. The target is the mark from the hard-state file and the WAL. For a corrupt
// log it is at least the log's recorded end, unless lost writes may have truncated the log.
func target(s *Scan, p *Replay, rec *Record, mark raft.Mark) *raft.Mark {
	if s.Broken != nil && p.Lost == nil && mark.Before(rec.End) {
		mark = rec.End
	}
	if s.End.Before(mark) {
		return &mark
	}
	return nil
}

// slotMark returns the mark for the slot that accompanies a batch. This is the previous batch's
// mark, or the batch's own mark if it truncates the log to an earlier position. During recovery,
// the result is never below the recovery target.
func slotMark(before, after raft.Mark, truncates bool, recovering *raft.Mark) raft.Mark {
	m := before
	if truncates && after.Before(before) {
		m = after
	}
	if recovering != nil && m.Before(*recovering) {
		m = *recovering
	}
	return m
}

// marksConflict reports whether two marks have the same index and term but different hashes.
func marksConflict(a, b raft.Mark) bool {
	return a.Last == b.Last && a.LastTerm == b.LastTerm && a.Hash != b.Hash
}
