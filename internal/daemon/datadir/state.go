package datadir

import (
	"context"
	"fmt"
	"io"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// loadedState adapts coordd's state machine to [node.Recovery]. No entry is applied during a save,
// so the state serves as its own snapshot view.
type loadedState struct {
	machine  machine.Replica
	recovery *node.Recovery
	size     int64    // size of the source file in bytes, or 0
	progress Progress // for Save; may be nil
}

// loadBackup loads and verifies a snapshot file. name appears in errors.
func loadBackup(from io.Reader, name string) (*loadedState, error) {
	s := &loadedState{}
	counted := &countedReader{Reader: from}
	var err error
	s.recovery, err = node.LoadBackup(context.Background(), namedReader{counted, name}, s)
	if err != nil {
		return nil, err
	}
	if err := s.checkPosition(); err != nil {
		return nil, fmt.Errorf("snapshot %s: %w", name, err)
	}
	s.size = counted.done
	return s, nil
}

func (s *loadedState) checkPosition() error {
	return checkPosition(&s.recovery.Meta, s.machine.Live().Index(), s.machine.Live().Term())
}

func (s *loadedState) summary(name string) *SnapshotSummary {
	return summarize(name, &storage.SnapshotInfo{Meta: s.recovery.Meta, Size: s.size}, new(s.machine.Live().Summary()))
}

func (s *loadedState) Apply(e raft.Entry) (any, error) {
	result := s.machine.Apply(machine.Entry{
		Index:   e.Index,
		Term:    e.Term,
		Time:    e.Time,
		Wall:    e.Wall,
		Command: e.Kind == raft.EntryCommand,
		Data:    e.Data,
	})
	return nil, result.Err
}

func (s *loadedState) Restore(r io.Reader) error {
	m, err := machine.RestoreReplica(r)
	if err != nil {
		return err
	}
	trailing, err := io.Copy(io.Discard, r)
	if err != nil {
		return err
	}
	if trailing > 0 {
		return errTrailingData
	}
	s.machine = m
	return nil
}

var errTrailingData = fmt.Errorf("%w: trailing data after the state", storage.ErrSnapshotDamaged)

func (s *loadedState) Snapshot() (node.SnapshotView, error) { return s, nil }

func (s *loadedState) Save(w io.Writer) error {
	return s.machine.Live().Save(&countedWriter{w, counter{progress: s.progress, phase: "writing", total: s.size}})
}

func (s *loadedState) Release() {}

type namedReader struct {
	io.Reader
	name string
}

func (r namedReader) Name() string { return r.name }
