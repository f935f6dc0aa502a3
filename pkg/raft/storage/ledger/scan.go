package ledger

import (
	"errors"
	"fmt"
	"math"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Scan verifies a log's entries in order, within the bounds of its record. It stops at the first
// entry that is missing, is corrupt, breaks the hash chain or contradicts the acknowledged mark.
// The entries before that point form the recovered log. While More reports true, call Want and then
// Add or AddKnown; call Finish at the end.
type Scan struct {
	record Record
	mark   raft.Mark
	limit  uint64 // highest index that can be trusted

	End     raft.Mark
	Runs    []raft.TermRun
	Configs []ConfigAt
	// Config and ConfigPrev are the last two configuration entries.
	Config, ConfigPrev *raft.Entry
	Bytes              int64 // total Entry.Size of the valid entries
	// Broken is the reason that the scan stopped before the end of the log, or nil.
	Broken error
}

// ConfigAt records the index and cluster ID of a configuration entry. Truncating the entry restores
// the previous configuration.
type ConfigAt struct {
	Index     uint64
	ClusterID raft.ClusterID
}

// NewScan starts a scan after the record's base, for a log without a WAL. mark is the mark in the
// hard-state file.
func NewScan(r *Record, mark raft.Mark) *Scan { return noReplay(r).Scan(r, mark) }

// More reports whether the scan expects another entry.
func (s *Scan) More() bool { return s.Broken == nil && s.End.Last < min(s.record.End.Last, s.limit) }

// Want reports whether key, the next key in the store, belongs to the expected entry. If not, it
// sets Broken.
func (s *Scan) Want(key []byte) bool {
	expected := s.End.Last + 1
	index, ok := EntryKeyIndex(key)
	if !ok || index != expected {
		s.Broken = fmt.Errorf("entry %d is missing", expected)
		return false
	}
	return true
}

// Finish completes the scan after the last key.
func (s *Scan) Finish() {
	if s.More() {
		s.Broken = fmt.Errorf("entry %d is missing", s.End.Last+1)
	}
	if s.Broken == nil && s.limit < math.MaxUint64 {
		s.Broken = errUnreadableWrite
	}
}

// Add verifies the next encoded entry and sets Broken if it is invalid. It returns an error only if
// recovery cannot fix the problem. Add does not retain value.
func (s *Scan) Add(value []byte) error {
	e, prev, link, err := ParseEntryValue(value)
	if errors.Is(err, ErrNewer) { // the entry is intact and must not be truncated
		return fmt.Errorf("entry %d: %w", s.End.Last+1, err)
	}
	if err != nil {
		s.Broken = fmt.Errorf("entry %d: %w", s.End.Last+1, err)
		return nil
	}
	if e.Kind == raft.EntryConfig {
		e.Data = append([]byte(nil), e.Data...)
	}
	return s.AddKnown(&e, prev, storage.HashLink(link))
}

// AddKnown is like Add for an entry that was decoded earlier and cannot have changed. It retains
// e.Data if e is a configuration entry.
func (s *Scan) AddKnown(e *raft.Entry, prev, hash storage.Hash) error {
	index := s.End.Last + 1
	end := &s.End
	last := &s.record.End
	switch {
	case e.Index != index:
		s.Broken = fmt.Errorf("entry %d contains index %d", index, e.Index)
	case e.Term < end.LastTerm || e.Term > last.LastTerm:
		s.Broken = fmt.Errorf("entry %d has term %d, outside the range %d to %d", index, e.Term, end.LastTerm, last.LastTerm)
	case prev != end.Hash:
		s.Broken = fmt.Errorf("hash chain is broken at entry %d", index)
	}
	if s.Broken != nil {
		return nil
	}
	next := raft.Mark{LastTerm: e.Term, Last: index, Hash: hash}
	for _, m := range [...]raft.Mark{*last, s.mark} {
		// An entry with a different term may have replaced the marked entry, but an entry with the
		// same term must be identical.
		if marksConflict(next, m) {
			s.Broken = fmt.Errorf("hash of entry %d differs from the acknowledged hash", index)
			return nil
		}
	}
	if index == last.Last && e.Term != last.LastTerm {
		s.Broken = fmt.Errorf("last entry %d has term %d, but the log bounds record term %d", index, e.Term, last.LastTerm)
		return nil
	}
	if e.Kind == raft.EntryConfig {
		c, err := raft.DecodeConfiguration(e.Data)
		if err != nil {
			return fmt.Errorf("invalid configuration at index %d: %w", index, err)
		}
		s.Configs = append(s.Configs, ConfigAt{Index: index, ClusterID: c.ClusterID})
		own := *e
		s.ConfigPrev = s.Config
		s.Config = &own
	}
	s.Bytes += int64(e.Size())
	if n := len(s.Runs); n == 0 || s.Runs[n-1].Term != e.Term {
		s.Runs = append(s.Runs, raft.TermRun{First: index, Term: e.Term})
	}
	s.End = next
	return nil
}
