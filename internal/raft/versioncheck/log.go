package versioncheck

import (
	"slices"

	"github.com/coordd/coordd/pkg/raft"
)

// Log tracks which command versions a Raft log contains, committed or not. The zero value is empty.
type Log struct{ spans []span }

// span is the range of log indexes that contains a version.
type span struct {
	version     uint32
	first, last uint64
}

// Add records a command at the end of the log.
func (l *Log) Add(index uint64, version uint32) {
	for i := range l.spans {
		if s := &l.spans[i]; s.version == version {
			s.first = min(s.first, index)
			s.last = max(s.last, index)
			return
		}
	}
	l.spans = append(l.spans, span{version, index, index})
}

// Append records entries that overwrite the log starting at entries[0].Index. The range of a partly
// overwritten version is assumed to end just before that index.
func (l *Log) Append(entries []raft.Entry, version func(data []byte) uint32) {
	if len(entries) == 0 {
		return
	}
	from := entries[0].Index
	l.spans = slices.DeleteFunc(l.spans, func(s span) bool { return s.first >= from })
	for i := range l.spans {
		l.spans[i].last = min(l.spans[i].last, from-1)
	}
	for i := range entries {
		if e := &entries[i]; e.Kind == raft.EntryCommand {
			l.Add(e.Index, version(e.Data))
		}
	}
}

// Highest returns the highest version after index base, or 0 if there are no commands.
func (l *Log) Highest(base uint64) (version uint32) {
	for _, s := range l.spans {
		if s.last > base {
			version = max(version, s.version)
		}
	}
	return version
}
