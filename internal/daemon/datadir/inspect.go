package datadir

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// SnapshotMember describes a member listed in a snapshot.
type SnapshotMember struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Address string `json:"address"`
	Role    string `json:"role"` // voter, learner or standby
}

// SnapshotSummary describes the contents of a snapshot file. As in the rest of the API, 64-bit
// integers are JSON strings.
type SnapshotSummary struct {
	File      string `json:"file"`
	Size      int64  `json:"size,string"` // bytes
	ClusterID string `json:"cluster_id"`
	Index     uint64 `json:"index,string"`
	Term      uint64 `json:"term,string"`
	Time      int64  `json:"time,string"` // cluster time, nanoseconds
	// Latest wall-clock time in an entry, RFC 3339; may be empty.
	Wall      string `json:"wall"`
	Domain    uint16 `json:"domain"`
	Fence     uint64 `json:"fence,string"`
	Sessions  uint64 `json:"sessions,string"`
	Locks     uint64 `json:"locks,string"`
	Waiters   uint64 `json:"waiters,string"`
	Sequences uint64 `json:"sequences,string"`
	Reserved  uint64 `json:"reserved,string"` // reserved numbers from gapless sequences
	Pools     uint64 `json:"pools,string"`    // worker pools
	// Latest wall-clock time recorded for a worker lease or timestamp, RFC 3339; may be empty.
	ClockSeen string `json:"clock_seen"`
	// Lowest unused timestamp, Unix nanoseconds; 0 if none.
	Stamps  int64            `json:"timestamps,string"`
	Members []SnapshotMember `json:"members"`
	// NewerFormat is the state's format if only a later release can decode it, and otherwise 0. The
	// fields from Wall to Stamps are then unknown.
	NewerFormat uint16 `json:"newer_format,omitempty"`
}

// Inspect verifies the checksums and state of a snapshot file and returns a summary. It returns
// storage.ErrSnapshotDamaged or machine.ErrSnapshot for a corrupt file, and
// storage.ErrSnapshotVersion for an unsupported format version. progress may be nil.
func Inspect(path string, progress Progress) (*SnapshotSummary, error) {
	s, err := readSnapshot(path, progress)
	if err != nil {
		return nil, err
	}
	return s.summary(path), nil
}

func summarize(name string, info *storage.SnapshotInfo, state *machine.Summary) *SnapshotSummary {
	s := &SnapshotSummary{
		File:      name,
		Size:      info.Size,
		ClusterID: info.Meta.Config.ClusterID.String(),
		Index:     info.Meta.Index,
		Term:      info.Meta.Term,
		Time:      info.Meta.Time,
		Domain:    state.Domain,
		Fence:     state.Fence,
		Sessions:  state.Sessions,
		Locks:     state.Locks,
		Waiters:   state.Waiters,
		Sequences: state.Sequences,
		Reserved:  state.Reserved,
		Pools:     state.Pools,
		Stamps:    state.Stamps,
		Members:   []SnapshotMember{},
	}
	if state.Wall != 0 {
		s.Wall = wallText(state.Wall)
	}
	if state.Clock.Seen() {
		s.ClockSeen = wallText(state.Clock.Wall)
	}
	for _, x := range info.Meta.Config.Members {
		role := "voter"
		switch {
		case x.Learner:
			role = "learner"
		case x.Standby:
			role = "standby"
		}
		s.Members = append(s.Members, SnapshotMember{Name: x.Name, ID: x.ID.String(), Address: x.Address, Role: role})
	}
	return s
}

// wallText formats Unix nanoseconds as RFC 3339.
func wallText(ns int64) string { return time.Unix(0, ns).UTC().Format(time.RFC3339Nano) }

// readSnapshot restores a state machine from the snapshot file at path.
func readSnapshot(path string, progress Progress) (*loadedState, error) {
	r, err := snapstore.OpenFile(path)
	if err != nil && isCompressed(path) {
		return nil, compressedError(path)
	}
	if err != nil {
		return nil, err // the error includes the path
	}
	defer r.Close()
	size := r.Info().Size
	file := io.NewSectionReader(r, 0, size)
	return loadBackup(&countedReader{file, counter{progress: progress, phase: "reading", total: size}}, path)
}

// isCompressed reports whether a file starts with the magic number of gzip, zstd, xz, bzip2 or zip.
func isCompressed(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	begin := make([]byte, compressionMagicBytes)
	_, _ = io.ReadFull(f, begin) // if the file is shorter, the remaining bytes stay zero
	return hasCompressionMagic(begin)
}

func compressedError(path string) error {
	return fmt.Errorf("snapshot %s is compressed: decompress it first, or read from standard input, "+
		"as in `zcat FILE.gz | coordd snapshot inspect -`", path)
}

const compressionMagicBytes = 4

func hasCompressionMagic(begin []byte) bool {
	magics := []string{"\x1F\x8B", "\x28\xB5\x2F\xFD", "\xFD7zX", "BZh", "PK\x03\x04"}
	return slices.ContainsFunc(magics, func(magic string) bool { return strings.HasPrefix(string(begin), magic) })
}

// checkPosition verifies that the index and term of a state match the snapshot's header.
func checkPosition(meta *raft.SnapshotMeta, index, term uint64) error {
	if index != meta.Index || term != meta.Term {
		return fmt.Errorf("%w: header has index %d, term %d, but the state has index %d, term %d",
			storage.ErrSnapshotDamaged, meta.Index, meta.Term, index, term)
	}
	return nil
}
