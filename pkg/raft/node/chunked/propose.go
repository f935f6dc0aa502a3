package chunked

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// ErrInterrupted means that a value was dropped before its last entry, usually because the leader
// changed. The value was not applied, and never will be.
var ErrInterrupted = errors.New("chunked: value was not applied; retry from the start")

const (
	maxChunkBytes = raft.DefaultMaxMessageBytes - 1<<10 // leaves room for the headers
	busyBackoff   = 10 * time.Millisecond
	abortTimeout  = 10 * time.Second
)

// Propose replicates the contents of r as one command, and returns the result of the wrapped state
// machine. n is the node that runs m, and need not be the leader. Propose buffers one chunk at a
// time. The context does not interrupt a blocked Read.
//
// The value was not applied after [ErrInterrupted], after an error of r, and after the errors for
// which Node.Forward promises so. Among those, raft.ErrTooLarge reports Options.MaxValueBytes, and
// raft.ErrBusy reports Options.MaxPendingBytes. Otherwise, raft.ErrLeadershipLost and the context's
// error mean that the outcome is unknown.
func (m *Machine) Propose(ctx context.Context, n *node.Node, r io.Reader) (node.Result, error) {
	u := upload{node: n, header: chunkHeader{MaxPendingBytes: m.options.MaxPendingBytes}}
	rand.Read(u.header.ID[:])
	result, err := u.run(ctx, r, m.options.MaxValueBytes)
	if err != nil && (u.header.Offset > 0 || errors.Is(err, ErrInterrupted)) {
		u.abort(ctx)
	}
	return result, err
}

// upload is one call of Propose.
type upload struct {
	node   *node.Node
	header chunkHeader // of the next chunk
}

func (u *upload) run(ctx context.Context, r io.Reader, maxValueBytes int64) (node.Result, error) {
	var buffer bytes.Buffer
	chunkBytes := maxChunkBytes
	eof := false
	for {
		// One more byte than a chunk shows whether the chunk is the last. io.ReadFull would hide
		// the io.ErrUnexpectedEOF of a truncated source.
		if missing := int64(chunkBytes + 1 - buffer.Len()); !eof && missing > 0 {
			read, err := buffer.ReadFrom(io.LimitReader(r, missing))
			if err != nil {
				return node.Result{}, fmt.Errorf("chunked: value was not applied: failed to read: %w", err)
			}
			eof = read < missing
		}
		if u.header.Offset+int64(buffer.Len()) > maxValueBytes {
			return node.Result{}, fmt.Errorf("%w: value exceeds Options.MaxValueBytes (%d)", raft.ErrTooLarge, maxValueBytes)
		}
		size := min(buffer.Len(), chunkBytes)
		kind := kindPartial
		if size == buffer.Len() {
			kind = kindLast
		}
		result, err := u.send(ctx, kind, buffer.Bytes()[:size])
		switch {
		case errors.Is(err, raft.ErrTooLarge) && size > 1:
			chunkBytes = size / 2 // the leader's entry limit is below the default
		case kind == kindLast:
			return result, err
		case err == nil:
			buffer.Next(size)
			u.header.Offset += int64(size)
		case ctx.Err() != nil:
			return node.Result{}, fmt.Errorf("%w: %w", ErrInterrupted, ctx.Err())
		case errors.Is(err, raft.ErrLeadershipLost):
			// Only the chunk's outcome is unknown. The value cannot complete without its last chunk.
			return node.Result{}, fmt.Errorf("%w: the chunk at offset %d was not confirmed", ErrInterrupted, u.header.Offset)
		default:
			return node.Result{}, err
		}
	}
}

// send replicates one chunk, and retries while the leader is busy.
func (u *upload) send(ctx context.Context, kind chunkKind, data []byte) (node.Result, error) {
	u.header.Kind = kind
	command, err := binary.Append([]byte(magic), binary.BigEndian, u.header)
	if err != nil {
		return node.Result{}, fmt.Errorf("chunked: failed to encode a chunk: %w", err)
	}
	command = append(command, data...)
	result, err := u.node.Forward(ctx, command)
	for errors.Is(err, raft.ErrBusy) {
		select {
		case <-ctx.Done():
			return node.Result{}, fmt.Errorf("%w: %w", ErrInterrupted, ctx.Err())
		case <-time.After(busyBackoff):
		}
		result, err = u.node.Forward(ctx, command)
	}
	if err != nil {
		return node.Result{}, err // without the index: a committed chunk may still have been dropped
	}
	if chunk, ok := result.Value.(chunkResult); ok {
		return node.Result{}, chunk.err
	}
	if kind != kindLast {
		return node.Result{}, errors.New("chunked: Config.StateMachine must be the Machine that Wrap returned")
	}
	return result, nil
}

// abort frees the memory of the unfinished value on all members. If ctx is done first, the attempt
// continues in the background.
func (u *upload) abort(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_, _ = u.send(ctx, kindAbort, nil) // after a failure, a new term or idleTimeout frees the memory
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}
