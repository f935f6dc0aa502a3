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
// machine.ErrSnapshot only for an intact file whose state it cannot verify. If the header is intact,
// a summary with the header's fields accompanies an error.
//
// A state in the format of a later release passes if all checksums match. The summary then has
// NewerFormat and the header's fields.
func Verify(ctx context.Context, from io.Reader, name string) (*SnapshotSummary, error) {
	info, state, err := scanStream(cancelableReader{ctx, from}, name)
	if info == nil {
		return nil, err
	}
	summary := summarize(name, info, &state)
	if newer, ok := errors.AsType[*machine.NewerFormatError](err); ok {
		summary.NewerFormat = newer.Version
		return summary, nil
	}
	return summary, err
}

// InspectStream is like [Inspect] for a snapshot that is not in a file.
func InspectStream(from io.Reader, name string) (*SnapshotSummary, error) {
	s, err := loadStream(from, name)
	if err != nil {
		return nil, err
	}
	return s.summary(name), nil
}

// loadStream restores a state machine from a stream.
func loadStream(from io.Reader, name string) (*loadedState, error) {
	from, err := rejectCompressed(from, name)
	if err != nil {
		return nil, err
	}
	return loadBackup(from, name)
}

// rejectCompressed returns a reader of the same bytes, unless the stream is compressed.
func rejectCompressed(from io.Reader, name string) (io.Reader, error) {
	buffered := bufio.NewReader(from)
	head, err := buffered.Peek(compressionMagicBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("snapshot %s: %w", name, err)
	}
	if hasCompressionMagic(head) {
		return nil, compressedError(name)
	}
	return buffered, nil
}

// scanStream verifies and summarizes a snapshot without loading the state. info is nil only if the
// header is invalid.
func scanStream(from io.Reader, name string) (info *storage.SnapshotInfo, state machine.Summary, err error) {
	counted := &countedReader{Reader: from}
	buffered, err := rejectCompressed(counted, name)
	if err != nil {
		return nil, state, err
	}
	meta, data, err := snapstore.OpenStream(buffered, name)
	if err != nil {
		return nil, state, err
	}
	info = &storage.SnapshotInfo{Meta: meta}
	state, stateErr := machine.Summarize(data)
	// The file's checksums distinguish damage from a state that this release cannot decode.
	trailing, err := io.Copy(io.Discard, data)
	if err != nil {
		return info, state, err
	}
	info.Size = counted.done
	_, isNewer := errors.AsType[*machine.NewerFormatError](stateErr)
	switch {
	case isNewer && trailing > 0: // a later release may define that data, so it proves no damage
		err = fmt.Errorf("%w: unknown data follows a state in a newer format", machine.ErrSnapshot)
	case stateErr != nil:
		err = stateErr
	case trailing > 0:
		err = errTrailingData
	default:
		err = checkPosition(&meta, state.Index, state.Term)
	}
	if err != nil {
		return info, state, fmt.Errorf("snapshot %s: %w", name, err)
	}
	return info, state, nil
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
