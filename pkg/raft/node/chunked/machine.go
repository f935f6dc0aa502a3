package chunked

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// Options holds the limits of a Machine. The proposer's limits apply on all members, so members
// with different options never diverge.
type Options struct {
	// MaxValueBytes limits the length of one value. The default is 64 MiB.
	MaxValueBytes int64
	// MaxPendingBytes limits the total length of all unfinished values, and must be at least
	// MaxValueBytes. The default is twice MaxValueBytes.
	MaxPendingBytes int64
}

// Machine is a state machine that assembles values for the state machine that it wraps. Propose is
// safe for concurrent use; only the node calls the other methods.
type Machine struct {
	inner   snapshottingMachine
	options Options
	pending []pendingValue // in the order of their latest chunks
}

type snapshottingMachine interface {
	node.StateMachine
	node.Snapshotter
}

// pendingValue is a value whose last entry has not been applied.
type pendingValue struct {
	valueHeader
	chunks [][]byte // only appended to, so that snapshots can share the chunks
}

// valueHeader describes a pendingValue. Snapshots store the fields in this order.
type valueHeader struct {
	ID   [16]byte
	Term uint64
	Time int64 // cluster time of the latest chunk
	Size int64
}

// magic starts every chunk, and every snapshot with unfinished values. The last byte is the version
// of the format.
const magic = "\xffchunked\x01"

// chunkHeader follows magic in an entry, and precedes the data. The log stores the fields in this
// order.
type chunkHeader struct {
	Kind            chunkKind
	ID              [16]byte
	Offset          int64
	MaxPendingBytes int64
}

type chunkKind uint8

const (
	kindPartial chunkKind = iota
	kindLast
	kindAbort
)

// idleTimeout is the time without a chunk after which another value may claim a value's memory.
// Without it, a follower that crashed during Propose would occupy the memory until the next term.
// All members must use the same timeout.
const idleTimeout = time.Minute

// chunkResult is the result of a chunk that did not complete a value.
type chunkResult struct{ err error }

// Wrap returns the Machine to use as Config.StateMachine. inner must implement node.Snapshotter.
// inner must not implement node.Durable, because the node would then skip the first chunks of an
// unfinished value after a restart.
func Wrap(inner node.StateMachine, options Options) (*Machine, error) {
	snapshotting, ok := inner.(snapshottingMachine)
	if !ok {
		return nil, fmt.Errorf("chunked: state machine %T must implement node.Snapshotter", inner)
	}
	if _, durable := inner.(node.Durable); durable {
		return nil, fmt.Errorf("chunked: state machine %T must not implement node.Durable", inner)
	}
	if options.MaxValueBytes < 0 {
		return nil, fmt.Errorf("chunked: invalid Options.MaxValueBytes %d: must not be negative", options.MaxValueBytes)
	}
	options.MaxValueBytes = cmp.Or(options.MaxValueBytes, 64<<20)
	doubled := options.MaxValueBytes + min(options.MaxValueBytes, math.MaxInt64-options.MaxValueBytes)
	options.MaxPendingBytes = cmp.Or(options.MaxPendingBytes, doubled)
	if options.MaxPendingBytes < options.MaxValueBytes {
		return nil, fmt.Errorf("chunked: invalid Options.MaxPendingBytes %d: must be at least MaxValueBytes (%d)",
			options.MaxPendingBytes, options.MaxValueBytes)
	}
	return &Machine{inner: snapshotting, options: options}, nil
}

// Apply implements node.StateMachine. The wrapped state machine receives an entry for every index.
// The result of a malformed chunk is an error value, and the node keeps running.
func (m *Machine) Apply(e raft.Entry) (any, error) {
	if len(m.pending) > 0 && m.pending[0].Term != e.Term {
		m.pending = nil
	}
	body, isChunk := bytes.CutPrefix(e.Data, []byte(magic))
	if e.Kind != raft.EntryCommand || !isChunk {
		return m.inner.Apply(e)
	}
	var h chunkHeader
	size, err := binary.Decode(body, binary.BigEndian, &h)
	if err != nil || h.Kind > kindAbort {
		return errors.New("chunked: command starts with a reserved prefix; use Machine.Propose"), m.applyNoOp(e)
	}
	chunks, err := m.addChunk(&e, h, body[size:])
	if err != nil || h.Kind != kindLast {
		return chunkResult{err}, m.applyNoOp(e)
	}
	e.Data = bytes.Join(chunks, nil)
	return m.inner.Apply(e)
}

func (m *Machine) applyNoOp(e raft.Entry) error {
	e.Kind = raft.EntryNoOp
	e.Data = nil
	_, err := m.inner.Apply(e)
	return err
}

// addChunk returns all chunks of a value once the value is complete. An error drops the value.
func (m *Machine) addChunk(e *raft.Entry, h chunkHeader, data []byte) ([][]byte, error) {
	value := m.remove(h.ID)
	switch {
	case h.Kind == kindAbort:
		return nil, nil
	case h.Offset != value.Size:
		return nil, fmt.Errorf("%w: the leader changed, or the reader stalled for more than %v", ErrInterrupted, idleTimeout)
	case h.Kind == kindLast:
		return append(value.chunks, data), nil
	}
	value.valueHeader = valueHeader{ID: h.ID, Term: e.Term, Time: e.Time, Size: value.Size + int64(len(data))}
	if m.pendingBytes()+value.Size > h.MaxPendingBytes {
		m.pending = slices.DeleteFunc(m.pending, func(v pendingValue) bool { return e.Time-v.Time > int64(idleTimeout) })
	}
	if m.pendingBytes()+value.Size > h.MaxPendingBytes {
		return nil, fmt.Errorf("%w: unfinished values exceed Options.MaxPendingBytes (%d); retry after a backoff",
			raft.ErrBusy, h.MaxPendingBytes)
	}
	value.chunks = append(value.chunks, bytes.Clone(data)) // data may be part of a larger buffer
	m.pending = append(m.pending, value)
	return nil, nil
}

// remove removes and returns an unfinished value. The result is empty for an unknown ID.
func (m *Machine) remove(id [16]byte) pendingValue {
	for i, value := range m.pending {
		if value.ID == id {
			m.pending = slices.Delete(m.pending, i, i+1)
			return value
		}
	}
	return pendingValue{}
}

func (m *Machine) pendingBytes() (total int64) {
	for _, value := range m.pending {
		total += value.Size
	}
	return total
}
