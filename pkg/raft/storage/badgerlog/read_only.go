package badgerlog

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

var errReadOnly = errors.New("badgerlog: log is read-only")

// OpenReadOnly loads the log that [Open] would recover into memory, and leaves the directory
// unchanged even with Options.AcceptLoss. Use it for node.Replay and node.LoadSurvivor. The directory
// must exist, and stays locked until the log is closed. Append and Compact return an error.
func OpenReadOnly(opt Options) (storage.Log, error) {
	l, err := newLog(opt)
	if err != nil {
		return nil, err
	}
	log, err := l.load()
	if err != nil {
		l.abandon()
		return nil, explain(l.opt.Dir, err)
	}
	return log, nil
}

func (l *Log) load() (_ *readOnlyLog, err error) {
	dir := l.opt.Dir
	if _, err := readSlots(dir); err != nil { // no lock file belongs in another kind of directory
		return nil, err
	}
	if l.dirLock, err = lockDirectory(dir, writePID); err != nil {
		return nil, err
	}
	slots, err := readSlots(dir)
	if err != nil {
		return nil, err
	}
	if err := ledger.CheckOwner(dir, slots.Latest.Owner, l.opt.identity()); err != nil {
		return nil, err
	}
	var entries []raft.Entry
	in, err := l.inspect(&slots, func(value []byte) error {
		e, _, _, err := ledger.ParseEntryValue(bytes.Clone(value))
		entries = append(entries, e)
		return err
	})
	if err != nil {
		return nil, err
	}
	state := in.ledger.State(in.scan)
	batch := storage.Batch{HardState: state.HardState, TruncateAfter: state.Base.Last, Entries: entries}
	if state.Base.Last > 0 {
		batch.Base = &state.Base
		batch.ClusterID = state.ClusterID
	}
	memory := storage.NewMemory()
	if err := memory.Append(batch); err != nil {
		return nil, fmt.Errorf("failed to load the entries: %w", err)
	}
	return &readOnlyLog{Log: memory, state: state, dirLock: l.dirLock}, nil
}

type readOnlyLog struct {
	storage.Log
	state   storage.State
	dirLock *dirLock
}

func (l *readOnlyLog) State() storage.State       { return l.state }
func (l *readOnlyLog) Append(storage.Batch) error { return errReadOnly }
func (l *readOnlyLog) Compact(uint64) error       { return errReadOnly }
func (l *readOnlyLog) Close() error               { return errors.Join(l.Log.Close(), l.dirLock.release()) }
