package node

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// A checkpoint is the metadata of a snapshot whose data is the state machine's own storage. The
// snapshot store holds no checkpoints, so no follower or backup can mistake one for a snapshot.
//
// The encoding is the version byte, raft.SnapshotMeta.Encode, and a big-endian CRC-32C of both.
const checkpointVersion = 1

func checkpointChecksum(data []byte) uint32 {
	return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
}

func encodeCheckpoint(meta *raft.SnapshotMeta) []byte {
	data := append([]byte{checkpointVersion}, meta.Encode()...)
	return binary.BigEndian.AppendUint32(data, checkpointChecksum(data))
}

func decodeCheckpoint(data []byte) (raft.SnapshotMeta, error) {
	end := len(data) - crc32.Size
	switch {
	case end < 1:
		return raft.SnapshotMeta{}, fmt.Errorf("truncated to %d bytes", len(data))
	case binary.BigEndian.Uint32(data[end:]) != checkpointChecksum(data[:end]):
		return raft.SnapshotMeta{}, errors.New("checksum mismatch")
	case data[0] != checkpointVersion:
		return raft.SnapshotMeta{}, fmt.Errorf("unsupported version %d", data[0])
	}
	return raft.DecodeSnapshotMeta(data[1:end])
}

// syncedCheckpoint returns the state machine's durable checkpoint, or nil if none exists.
func syncedCheckpoint(machine Checkpointer) (*raft.SnapshotMeta, error) {
	data, err := machine.SyncedCheckpoint()
	if err != nil {
		return nil, fmt.Errorf("failed to read the state machine's checkpoint: %w", err)
	}
	if len(data) == 0 {
		return nil, nil
	}
	meta, err := decodeCheckpoint(data)
	if err != nil {
		return nil, fmt.Errorf("failed to decode the state machine's checkpoint: %w", err)
	}
	return &meta, nil
}

// usableCheckpoint returns the state machine's checkpoint if the log continues from that
// checkpoint, or nil. The compaction mode is irrelevant, because the mode may change at a restart.
func usableCheckpoint(cfg *Config, found *storage.State) (*raft.SnapshotMeta, error) {
	machine, ok := cfg.StateMachine.(Checkpointer)
	if !ok {
		return nil, nil
	}
	meta, err := syncedCheckpoint(machine)
	if err != nil || meta == nil || meta.Index < found.Base.Last {
		return nil, err
	}
	if err := checkSnapshotInLog(cfg.Log, meta); err != nil {
		return nil, fmt.Errorf("failed to match the state machine's checkpoint at index %d to the log: %w",
			meta.Index, err)
	}
	if !found.ClusterID.IsZero() && meta.Config.ClusterID != found.ClusterID {
		return nil, nil // the checkpoint predates a recovery, and lists the old cluster's members
	}
	return meta, nil
}

// advanceToCheckpoint accepts a checkpoint beyond applied, the state machine's last applied index. A
// state machine need not record the index of an entry that changes nothing, such as a no-op. The
// commands in between are replayed, as they would be after a snapshot.
func advanceToCheckpoint(cfg *Config, found *storage.State, applied, checkpoint uint64) error {
	for next := max(applied, found.Base.Last) + 1; next <= checkpoint; {
		entries, err := cfg.Log.Entries(next, checkpoint+1, 1<<20)
		if err != nil {
			return fmt.Errorf("failed to read entries %d to %d: %w", next, checkpoint, err)
		}
		for _, e := range entries {
			next++
			if e.Kind != raft.EntryCommand {
				continue
			}
			if applied < found.Base.Last { // the state may also lack compacted commands
				return fmt.Errorf("state machine has a checkpoint at index %d, but its state ends at index %d, "+
					"before the command at index %d", checkpoint, applied, e.Index)
			}
			if _, err := cfg.StateMachine.Apply(e); err != nil {
				return fmt.Errorf("failed to apply entry %d (term %d): %w", e.Index, e.Term, err)
			}
		}
	}
	return nil
}
