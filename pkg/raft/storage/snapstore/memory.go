package snapstore

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Memory is an in-memory storage.Snapshots for tests and for clusters that rely on replication
// alone. It uses the file format, so members can exchange snapshots regardless of their store type.
type Memory struct {
	storeIndex
	files map[id][]byte
	part  *memorySink // data of the latest transfer, kept after its receiver is closed
}

// NewMemory returns an empty store.
func NewMemory() *Memory {
	m := &Memory{files: map[id][]byte{}}
	m.storeIndex = newStoreIndex(hclog.NewNullLogger(), func(i id) error { delete(m.files, i); return nil })
	return m
}

// Reopen closes m and returns a store with the same snapshots, simulating a restart without data
// loss.
func (m *Memory) Reopen() *Memory {
	m.Close()
	m.mu.Lock()
	defer m.mu.Unlock()
	n := NewMemory()
	maps.Copy(n.files, m.files)
	maps.Copy(n.damaged, m.damaged)
	n.list = slices.Clone(m.list)
	n.part = m.part
	return n
}

// memorySink is an in-memory file. It belongs to one writer or receiver at a time.
type memorySink struct {
	to   *Memory
	id   id
	meta []byte // encoded metadata; set only for a transfer
	size int64  // expected size; set only for a transfer
	buf  bytes.Buffer
}

// Write implements sink.
func (s *memorySink) Write(b []byte) (int, error) { return s.buf.Write(b) }

// commit implements sink.
func (s *memorySink) commit(info storage.SnapshotInfo) error {
	s.discard() // no longer a partial transfer
	s.to.mu.Lock()
	s.to.files[s.id] = s.buf.Bytes()
	s.to.mu.Unlock()
	s.to.add(info)
	return nil
}

// keep implements sink.
func (s *memorySink) keep() error { return nil }

// discard implements sink. The store references only transfer sinks, so other sinks do not need
// cleanup.
func (s *memorySink) discard() {
	if s.meta == nil {
		return
	}
	s.to.mu.Lock()
	defer s.to.mu.Unlock()
	if s.to.part == s {
		s.to.part = nil
	}
}

// Create implements storage.Snapshots.
func (m *Memory) Create(meta raft.SnapshotMeta) (storage.SnapshotWriter, error) {
	return m.create(meta, func() (sink, error) { return &memorySink{to: m, id: id{meta.Index, meta.Term}}, nil })
}

// content is the source for reading an in-memory snapshot.
type content struct{ *bytes.Reader }

func (content) Close() error { return nil }

// Open implements storage.Snapshots.
func (m *Memory) Open(index, term uint64) (storage.SnapshotReader, error) {
	i := id{index, term}
	return m.open(i, fmt.Sprintf("index %d, term %d", index, term), func() (*reader, error) {
		return newReader(content{bytes.NewReader(m.files[i])}, int64(len(m.files[i])), "")
	})
}

// Receive implements storage.Snapshots. It closes the receiver from any previous call.
func (m *Memory) Receive(meta raft.SnapshotMeta, size int64) (storage.SnapshotReceiver, error) {
	return m.receive(func() (*receiver, error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		part := m.part
		if part == nil || part.size != size || !bytes.Equal(part.meta, meta.Encode()) {
			part = &memorySink{id: id{meta.Index, meta.Term}, size: size, meta: meta.Encode()}
		}
		r, have, err := newReceiver(&meta, size, bytes.NewReader(part.buf.Bytes()), "")
		if err != nil {
			return nil, err
		}
		part.to = m
		part.buf.Truncate(int(have))
		r.sink = part
		m.part = part
		return r, nil
	})
}

var _ storage.Snapshots = (*Memory)(nil)
