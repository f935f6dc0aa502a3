package service

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/peers"
)

func init() {
	bindAdmin(verb.SnapshotSave, saveTimeout, func(c *Config) bool { return c.SaveSnapshot != nil }, runSnapshotSave)
}

const (
	// saveTimeout limits the time to create one snapshot for download.
	saveTimeout = 2 * time.Minute
	// saveRetention is how long a snapshot is retained after its last download request.
	saveRetention = 30 * time.Second
	// savePartBytes is the maximum chunk size per response. In JSON a chunk is a third larger.
	savePartBytes = 256 << 10
)

// snapshotSaver holds the one snapshot that an operator is downloading, in an unnamed file that
// disappears when the process exits. NATS messages are small, so the client requests chunks by
// offset, which lets it set the pace and retry lost chunks.
type snapshotSaver struct {
	write func(ctx context.Context, w io.Writer, downgrade uint32) (index uint64, err error)
	open  func() (*os.File, error)

	downloads sync.Map // see lockDownload

	mu    sync.Mutex
	saved *savedSnapshot
}

// savedSnapshot is a snapshot that is complete or being written. The fields declared below done are
// valid once done is closed.
type savedSnapshot struct {
	readers map[sender]bool // senders with an audit record; guarded by snapshotSaver.mu

	id        string
	downgrade uint32 // see downgradeFor

	done  chan struct{}
	file  *os.File
	index uint64
	size  int64
	err   error

	expires *time.Timer
	fetched atomic.Bool // the last chunk has been sent at least once
	closed  atomic.Bool // the file can no longer be read
}

// downgradeFor returns the version of the earlier release that states a format, or 0 if there is none.
func downgradeFor(format uint32) uint32 {
	if format == 0 {
		return version.V040
	}
	caller := version.EarliestForSnapshot(uint16(format)).Version
	if format >= version.CurrentSnapshot || caller < version.V050 {
		return 0
	}
	return caller
}

// serves reports whether a request reads this snapshot. The same ID with the formats of two releases
// identifies two snapshots, because their bytes differ.
func (s *savedSnapshot) serves(m *coorddv1.SnapshotSaveRequest) bool {
	return s.id == m.Snapshot && s.downgrade == downgradeFor(m.Format) && !s.closed.Load()
}

// errSaving reports that another client is downloading a snapshot.
var errSaving = errors.New("another snapshot download is in progress")

// begin returns the requested snapshot. If it does not exist and the request is for offset 0, begin
// creates it.
func (v *snapshotSaver) begin(ctx context.Context, m *coorddv1.SnapshotSaveRequest) (*savedSnapshot, error) {
	v.mu.Lock()
	old := v.saved
	if old != nil && old.serves(m) {
		v.mu.Unlock()
		select {
		case <-old.done:
			return old, old.err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if m.Offset != 0 {
		v.mu.Unlock()
		return nil, nil
	}
	if old != nil && !old.closed.Load() && !old.fetched.Load() {
		v.mu.Unlock()
		return nil, errSaving
	}
	next := &savedSnapshot{
		id:        m.Snapshot,
		downgrade: downgradeFor(m.Format),
		readers:   make(map[sender]bool),
		done:      make(chan struct{}),
	}
	v.saved = next
	v.mu.Unlock()
	if old != nil {
		old.close()
	}
	next.err = next.fill(ctx, v)
	close(next.done)
	if next.err != nil {
		next.close()
	}
	return next, next.err
}

// fill writes the snapshot to a temporary file.
func (s *savedSnapshot) fill(ctx context.Context, v *snapshotSaver) (err error) {
	if s.file, err = v.open(); err != nil {
		return fmt.Errorf("failed to create temporary snapshot file: %w", err)
	}
	if s.index, err = v.write(ctx, s.file, s.downgrade); err != nil {
		return fmt.Errorf("failed to write snapshot: %w", err)
	}
	if s.size, err = s.file.Seek(0, io.SeekEnd); err != nil {
		return fmt.Errorf("failed to determine snapshot size: %w", err)
	}
	s.expires = time.AfterFunc(saveRetention, s.close)
	return nil
}

// part reads one chunk and extends the snapshot's retention.
func (s *savedSnapshot) part(offset uint64, maxBytes int) ([]byte, error) {
	s.expires.Reset(saveRetention)
	b := make([]byte, min(uint64(maxBytes), uint64(s.size)-offset))
	if _, err := s.file.ReadAt(b, int64(offset)); err != nil {
		return nil, fmt.Errorf("failed to read snapshot: %w", err)
	}
	if offset+uint64(len(b)) == uint64(s.size) {
		s.fetched.Store(true)
	}
	return b, nil
}

func (s *savedSnapshot) close() {
	if !s.closed.Swap(true) && s.file != nil {
		_ = s.file.Close() // the file is unnamed, so closing it deletes it
	}
}

// stop discards the snapshot. No requests may be in flight.
func (v *snapshotSaver) stop() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.saved != nil {
		v.saved.close()
	}
}

// announceBackup reports a stored backup to all members, so that the record outlives this leader. A
// member that is down or runs an earlier release keeps its previous record.
func (s *Service) announceBackup(ctx context.Context) {
	st := s.node.Status()
	var wg sync.WaitGroup
	for _, m := range peers.EffectiveConfig(&st).Members {
		if m.ID == st.ID {
			continue
		}
		wg.Go(func() {
			if !s.QueryPeer(ctx, m.ID, backupRequest, new(coorddv1.SnapshotSaveReply)) {
				s.cfg.Logger.Debug("member did not acknowledge the backup", "member", m.Name)
			}
		})
	}
	s.recordBackup()
	wg.Wait()
}

func (s *Service) recordBackup() {
	if s.cfg.BackupStored != nil {
		s.cfg.BackupStored()
	}
}

func runSnapshotSave(
	ctx context.Context, r *leadership, m *coorddv1.SnapshotSaveRequest,
) (proto.Message, *coorddv1.Error) {
	s := r.s
	if m.Stored {
		s.announceBackup(ctx)
		return &coorddv1.SnapshotSaveReply{}, nil
	}
	if m.Snapshot == "" {
		var b [8]byte
		_, _ = rand.Read(b[:]) // crypto/rand.Read never fails
		m.Snapshot = hex.EncodeToString(b[:])
	}
	if !memberNamePattern.MatchString(m.Snapshot) {
		return nil, handler.BadRequest("invalid snapshot ID %s: must be 1 to 64 characters from A-Za-z0-9_-",
			document.Quote(m.Snapshot))
	}
	snap, err := s.saver.begin(ctx, m)
	switch {
	case errors.Is(err, errSaving):
		return nil, handler.Errorf(coorddv1.CodeBusy, "%s; retry in %v", errSaving, saveRetention)
	case err != nil:
		return nil, s.adminError("save snapshot", err)
	case snap == nil:
		return nil, handler.Errorf(coorddv1.CodeNotFound,
			"snapshot %s not found on %s: the leader or the request's format changed, "+
				"or the download was idle for %v; restart at offset 0",
			document.Quote(m.Snapshot), s.cfg.Name, saveRetention)
	case m.Offset > uint64(snap.size):
		return nil, handler.BadRequest("offset %d exceeds the snapshot size of %d bytes", m.Offset, snap.size)
	}
	data, err := snap.part(m.Offset, min(savePartBytes, (s.maxResponseBytes()-1024)*5/8))
	if err != nil {
		return nil, handler.Errorf(coorddv1.CodeNotFound, "snapshot %s has expired; restart at offset 0",
			document.Quote(m.Snapshot))
	}
	return &coorddv1.SnapshotSaveReply{
		Index:    snap.index,
		Snapshot: m.Snapshot,
		Size:     uint64(snap.size),
		Offset:   m.Offset,
		Data:     data,
	}, nil
}
