package snapstore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// storeIndex tracks a store's snapshots and its in-progress writes and transfers, regardless of
// where the data is stored.
type storeIndex struct {
	logger hclog.Logger
	erase  func(id) error // deletes a snapshot's data; called under mu

	// receiveMu is held while resuming a transfer, which may read a lot of data. Writers and
	// receivers never acquire receiveMu while holding their own mutex, and acquire mu only when
	// they finish.
	receiveMu sync.Mutex

	mu        sync.Mutex
	list      []storage.SnapshotInfo // newest first
	damaged   map[id]error           // stored but unlisted snapshots
	writers   map[*writer]bool
	receiving *receiver // latest receiver, which may have finished
	closed    bool
}

func newStoreIndex(logger hclog.Logger, erase func(id) error) storeIndex {
	return storeIndex{logger: logger, erase: erase, damaged: map[id]error{}, writers: map[*writer]bool{}}
}

func idOf(info storage.SnapshotInfo) id { return id{info.Meta.Index, info.Meta.Term} }

// insert adds a snapshot to the list, replacing an existing snapshot with the same index and term.
func (s *storeIndex) insert(info storage.SnapshotInfo) {
	s.unlist(idOf(info))
	s.list = append(s.list, info)
	slices.SortFunc(s.list, func(a, b storage.SnapshotInfo) int {
		return cmp.Or(cmp.Compare(b.Meta.Index, a.Meta.Index), cmp.Compare(b.Meta.Term, a.Meta.Term))
	})
}

// unlist removes a snapshot from the list and reports whether it was listed.
func (s *storeIndex) unlist(i id) bool {
	before := len(s.list)
	s.list = slices.DeleteFunc(s.list, func(o storage.SnapshotInfo) bool { return idOf(o) == i })
	return len(s.list) < before
}

// add adds a complete snapshot to the list and deletes the corrupt snapshots that it supersedes.
func (s *storeIndex) add(info storage.SnapshotInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.insert(info)
	delete(s.damaged, idOf(info)) // already overwritten by the new file
	for old := range s.damaged {
		if old.index <= info.Meta.Index {
			s.logger.Info("deleting corrupt snapshot superseded by a newer snapshot", "file", old.fileName())
			if err := s.remove(old); err != nil {
				s.logger.Warn("failed to delete corrupt snapshot", "err", err)
			}
		}
	}
}

func (s *storeIndex) remove(i id) error {
	s.unlist(i)
	delete(s.damaged, i)
	return s.erase(i)
}

// List implements storage.Snapshots.
func (s *storeIndex) List() []storage.SnapshotInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.list)
}

// create starts a snapshot in the sink returned by begin.
func (s *storeIndex) create(meta raft.SnapshotMeta, begin func() (sink, error)) (storage.SnapshotWriter, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, storage.ErrClosed
	}
	to, err := begin()
	if err != nil {
		return nil, err
	}
	w, err := newWriter(meta, to)
	if err != nil {
		return nil, err
	}
	w.onRelease = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.writers, w)
	}
	s.writers[w] = true
	return w, nil
}

// open opens a listed snapshot. name is used in errors.
func (s *storeIndex) open(i id, name string, open func() (*reader, error)) (storage.SnapshotReader, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, storage.ErrClosed
	}
	if err := s.damaged[i]; err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(s.list, func(o storage.SnapshotInfo) bool { return idOf(o) == i }) {
		return nil, fmt.Errorf("%s: %w", name, storage.ErrNoSnapshot)
	}
	r, err := open()
	if err != nil {
		return nil, err
	}
	return r, nil
}

// receive closes the previous receiver and calls begin to start or resume a transfer.
func (s *storeIndex) receive(begin func() (*receiver, error)) (storage.SnapshotReceiver, error) {
	s.receiveMu.Lock()
	defer s.receiveMu.Unlock()
	if err := s.setReceiving(nil); err != nil {
		return nil, err
	}
	r, err := begin()
	if err != nil {
		return nil, err
	}
	if err := s.setReceiving(r); err != nil {
		return nil, err
	}
	return r, nil
}

// setReceiving makes r the current receiver and closes the previous receiver. If the store is
// closed, it also closes r.
func (s *storeIndex) setReceiving(r *receiver) error {
	s.mu.Lock()
	closed, old := s.closed, s.receiving
	s.receiving = r
	if closed {
		s.receiving = nil
	}
	s.mu.Unlock()
	var err error
	if old != nil {
		err = old.Close()
	}
	if closed {
		if r != nil {
			_ = r.Close()
		}
		return storage.ErrClosed
	}
	return err
}

// SetAside implements storage.Snapshots. It does not move or delete the data.
func (s *storeIndex) SetAside(index, term uint64, cause error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return storage.ErrClosed
	}
	if i := (id{index, term}); s.unlist(i) {
		s.damaged[i] = cause
	}
	return nil
}

// Remove implements storage.Snapshots.
func (s *storeIndex) Remove(index, term uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return storage.ErrClosed
	}
	return s.remove(id{index, term})
}

// Close implements storage.Snapshots. It discards snapshots that are being written, and keeps a
// partial transfer for a later Receive. Close is idempotent.
func (s *storeIndex) Close() error {
	s.mu.Lock()
	s.closed = true
	writers := s.writers
	s.writers = map[*writer]bool{}
	s.mu.Unlock()
	for w := range writers {
		w.Abort()
	}
	if err := s.setReceiving(nil); !errors.Is(err, storage.ErrClosed) {
		return err
	}
	return nil
}
