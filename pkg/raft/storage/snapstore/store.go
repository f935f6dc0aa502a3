package snapstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
)

// defaultReserve is slightly larger than badgerlog's default reserve, so that snapshots fail before
// log writes do.
const defaultReserve = 20 << 20

// Options configures Open. Dir is required.
type Options struct {
	Dir    string       // created if it does not exist; must not be used for other files
	Logger hclog.Logger // nil disables logging
	// ReserveBytes is the free space that snapshots must leave on the disk. A write that would use
	// it fails with storage.ErrNoSpace. The default is 20 MiB.
	ReserveBytes int64

	// If nil, the file system is queried; tests set this to simulate a full disk.
	freeBytes func(dir string) (int64, error)
}

// Store implements storage.Snapshots in a directory.
type Store struct {
	storeIndex
	opt   Options
	space spaceCheck
	// unnamed lists the complete snapshots that Open found under a temporary name. They may be the
	// only intact ones, so they are kept until the store has a new snapshot. mu protects the list.
	unnamed []string
}

// Open opens or creates a store. It deletes incomplete local snapshots left by a crash, and keeps a
// partial transfer. It also verifies each snapshot's header and trailer. Invalid snapshots are
// omitted from List, reported by Damaged and Store.Open, and kept until a newer snapshot exists.
func Open(opt Options) (*Store, error) {
	if opt.Dir == "" {
		return nil, errors.New("failed to open snapshot store: directory is required: set Options.Dir")
	}
	if opt.ReserveBytes > disk.MaxBytes {
		return nil, fmt.Errorf("failed to open snapshot store: invalid ReserveBytes %d: must be at most %d",
			opt.ReserveBytes, disk.MaxBytes)
	}
	if err := files.MakeAbsolute(&opt.Dir); err != nil {
		return nil, fmt.Errorf("failed to open snapshot store: %w", err)
	}
	if opt.ReserveBytes == 0 {
		opt.ReserveBytes = defaultReserve
	}
	opt.ReserveBytes = max(opt.ReserveBytes, 0)
	if opt.freeBytes == nil {
		opt.freeBytes = disk.FreeBytes
	}
	if opt.Logger == nil {
		opt.Logger = hclog.NewNullLogger()
	}
	s := &Store{opt: opt, space: spaceCheck{dir: opt.Dir, reserve: opt.ReserveBytes, freeBytes: opt.freeBytes}}
	s.storeIndex = newStoreIndex(opt.Logger, s.eraseFile)
	if err := s.load(); err != nil {
		// Snapshots have the same owner as the data directory.
		if e := files.ExplainIn(filepath.Dir(filepath.Clean(opt.Dir)), err); e != nil {
			err = e
		}
		return nil, fmt.Errorf("failed to open snapshot store in %s: %w", opt.Dir, err)
	}
	return s, nil
}

func (s *Store) load() error {
	if err := files.MakeDir(s.opt.Dir); err != nil {
		return err
	}
	// An earlier process may have been killed between creating the directory and syncing its entry.
	if err := files.SyncDir(filepath.Dir(filepath.Clean(s.opt.Dir))); err != nil {
		return err
	}
	entries, err := os.ReadDir(s.opt.Dir)
	if err != nil {
		return err
	}
	for _, f := range entries {
		if err := s.loadFile(f.Name()); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) loadFile(name string) error {
	path := filepath.Join(s.opt.Dir, name)
	if strings.Contains(name, newInfix) {
		if _, err := Inspect(path); err != nil {
			return os.Remove(path)
		}
		s.unnamed = append(s.unnamed, path)
		return nil
	}
	i, ok := parseName(name)
	if !ok {
		return nil // a partial transfer or an unrelated file
	}
	d, err := Inspect(path)
	if err == nil && (d.Meta.Index != i.index || d.Meta.Term != i.term) {
		err = damaged(path,
			fmt.Errorf("header has index %d, term %d, which does not match the file name", d.Meta.Index, d.Meta.Term))
	}
	if _, ok := errors.AsType[*FileError](err); ok {
		s.damaged[i] = err
		s.opt.Logger.Error("ignoring unusable snapshot", "err", err)
		return nil
	}
	if err != nil {
		return err
	}
	s.insert(d.SnapshotInfo)
	return nil
}

// Damaged returns an error for each stored snapshot that is unusable, in no particular order.
func (s *Store) Damaged() (out []error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, err := range s.damaged {
		out = append(out, err)
	}
	return out
}

// Create implements storage.Snapshots.
func (s *Store) Create(meta raft.SnapshotMeta) (storage.SnapshotWriter, error) {
	return s.create(meta, func() (sink, error) {
		path := s.path(id{meta.Index, meta.Term}.fileName())
		f, err := os.CreateTemp(s.opt.Dir, filepath.Base(path)+strings.TrimPrefix(newInfix, snapSuffix)+"*")
		if err != nil {
			return nil, fmt.Errorf("failed to create snapshot: %w", err)
		}
		return &fileSink{f: f, path: path, space: &s.space, onCommit: s.committed}, nil
	})
}

// committed lists a new snapshot, and deletes the files that it supersedes.
func (s *Store) committed(info storage.SnapshotInfo) {
	s.add(info)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, path := range s.unnamed {
		if err := os.Remove(path); err != nil {
			s.logger.Warn("failed to delete temporary snapshot file", "err", err)
		}
	}
	s.unnamed = nil
}

func (s *Store) path(name string) string { return filepath.Join(s.opt.Dir, name) }

// Open implements storage.Snapshots.
func (s *Store) Open(index, term uint64) (storage.SnapshotReader, error) {
	i := id{index, term}
	path := s.path(i.fileName())
	return s.open(i, path, func() (*reader, error) { return openFile(path) })
}

// Receive implements storage.Snapshots. It closes the receiver from any previous call.
func (s *Store) Receive(meta raft.SnapshotMeta, size int64) (storage.SnapshotReceiver, error) {
	return s.receive(func() (*receiver, error) {
		i := id{meta.Index, meta.Term}
		part := s.path(i.partName(size))
		if err := s.removeParts(part); err != nil {
			return nil, err
		}
		f, err := os.OpenFile(part, os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			return nil, fmt.Errorf("failed to receive snapshot: %w", err)
		}
		r, have, err := newReceiver(&meta, size, f, part)
		if err == nil {
			err = s.space.check(size - have)
		}
		if err == nil {
			err = f.Truncate(have)
		}
		if err != nil {
			f.Close()
			return nil, err
		}
		r.sink = &fileSink{
			f:               f,
			path:            s.path(i.fileName()),
			space:           &s.space,
			at:              have,
			writebackOffset: have,
			onCommit:        s.committed,
		}
		return r, nil
	})
}

// removeParts deletes all partial transfers, skipping the file specified by except.
func (s *Store) removeParts(except string) error {
	parts, err := filepath.Glob(s.path("*" + partSuffix))
	if err != nil {
		return err
	}
	for _, p := range parts {
		if p == except {
			continue
		}
		if err := os.Remove(p); err != nil {
			return fmt.Errorf("failed to delete partially received snapshot: %w", err)
		}
	}
	return nil
}

func (s *Store) eraseFile(i id) error {
	if err := os.Remove(s.path(i.fileName())); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("failed to delete snapshot: %w", err)
	}
	return nil
}

var _ storage.Snapshots = (*Store)(nil)
