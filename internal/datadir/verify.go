package datadir

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// Verify checks every checksum and record of a snapshot with bounded memory. Verify returns
// machine.ErrSnapshot only for an intact file, such as one from a later release. If the header is
// intact, a summary with the header's fields accompanies an error.
func Verify(ctx context.Context, from io.Reader, name string) (*SnapshotSummary, error) {
	info, state, err := scanStream(cancelableReader{ctx, from}, name)
	if info == nil {
		return nil, err
	}
	return summarize(name, info, &state), err
}

// InspectStream is like [Inspect] for a snapshot that is not in a file.
func InspectStream(from io.Reader, name string) (*SnapshotSummary, error) {
	info, m, err := loadStream(from, name)
	if err != nil {
		return nil, err
	}
	return summarize(name, &info, new(m.Live().Summary())), nil
}

// scanStream summarizes the state in a stream without loading the state.
func scanStream(from io.Reader, name string) (info *storage.SnapshotInfo, state machine.Summary, err error) {
	info, err = readStream(from, name, func(r io.Reader) (_ machine.Summary, err error) {
		state, err = machine.Summarize(r)
		return state, err
	})
	return info, state, err
}

// loadStream restores a state machine from a stream.
func loadStream(from io.Reader, name string) (storage.SnapshotInfo, *machine.Machine, error) {
	var m *machine.Machine
	info, err := readStream(from, name, func(r io.Reader) (_ machine.Summary, err error) {
		if m, err = machine.Restore(r); err != nil {
			return machine.Summary{}, err
		}
		return m.Live().Summary(), nil
	})
	if err != nil {
		return storage.SnapshotInfo{}, nil, err
	}
	return *info, m, nil
}

// readStream passes a snapshot's state to decode, and verifies the rest of the file. The result is
// nil only if the header is invalid.
func readStream(from io.Reader, name string, decode func(io.Reader) (machine.Summary, error)) (*storage.SnapshotInfo, error) {
	counted := &countedReader{Reader: from}
	buffered := bufio.NewReader(counted)
	head, err := buffered.Peek(compressionMagicBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("snapshot %s: %w", name, err)
	}
	if hasCompressionMagic(head) {
		return nil, compressedError(name)
	}
	meta, data, err := snapstore.OpenStream(buffered, name)
	if err != nil {
		return nil, err
	}
	info := &storage.SnapshotInfo{Meta: meta}
	state, stateErr := decode(data)
	// The file's checksums distinguish damage from a state that this release cannot decode.
	trailing, err := io.Copy(io.Discard, data)
	if err != nil {
		return info, err
	}
	info.Size = counted.done
	switch {
	case stateErr != nil:
		err = stateErr
	case trailing > 0:
		err = fmt.Errorf("%w: trailing data after the state", storage.ErrSnapshotDamaged)
	default:
		err = checkPosition(&meta, state.Index, state.Term)
	}
	if err != nil {
		return info, fmt.Errorf("snapshot %s: %w", name, err)
	}
	return info, nil
}

// cancelableReader fails once its context is done.
type cancelableReader struct {
	ctx context.Context
	r   io.Reader
}

func (r cancelableReader) Read(p []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.r.Read(p)
}
