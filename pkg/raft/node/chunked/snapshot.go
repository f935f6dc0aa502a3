package chunked

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/coordd/coordd/pkg/raft/node"
)

// Snapshot implements node.Snapshotter. The unfinished values, if any, precede the wrapped state.
func (m *Machine) Snapshot() (node.SnapshotView, error) {
	inner, err := m.inner.Snapshot()
	if err != nil {
		return nil, err
	}
	return view{inner, slices.Clone(m.pending)}, nil
}

type view struct {
	node.SnapshotView
	pending []pendingValue
}

func (v view) Save(w io.Writer) error {
	out := &preambleWriter{w: w, pending: v.pending}
	if err := v.SnapshotView.Save(out); err != nil {
		return err
	}
	return out.start()
}

// preambleWriter delays the first bytes of the wrapped state. Without unfinished values, only a
// state that itself starts with magic needs a preamble. Other snapshots stay readable for members
// that do not use this package yet.
type preambleWriter struct {
	w       io.Writer
	pending []pendingValue
	head    []byte
	started bool
}

func (p *preambleWriter) Write(b []byte) (int, error) {
	held := min(len(b), len(magic)-len(p.head))
	p.head = append(p.head, b[:held]...)
	if held == len(b) {
		return held, nil
	}
	if err := p.start(); err != nil {
		return 0, err
	}
	n, err := p.w.Write(b[held:])
	return held + n, err
}

// start writes the preamble and the delayed bytes, once.
func (p *preambleWriter) start() error {
	if p.started {
		return nil
	}
	p.started = true
	if len(p.pending) > 0 || string(p.head) == magic {
		if err := writePreamble(p.w, p.pending); err != nil {
			return fmt.Errorf("chunked: failed to save the unfinished values: %w", err)
		}
	}
	_, err := p.w.Write(p.head)
	return err
}

// writePreamble writes magic, the number of values, and each value's header and data.
func writePreamble(w io.Writer, pending []pendingValue) error {
	if _, err := w.Write(binary.AppendUvarint([]byte(magic), uint64(len(pending)))); err != nil {
		return err
	}
	for _, value := range pending {
		if err := binary.Write(w, binary.BigEndian, value.valueHeader); err != nil {
			return err
		}
		for _, chunk := range value.chunks {
			if _, err := w.Write(chunk); err != nil {
				return err
			}
		}
	}
	return nil
}

// Restore implements node.Snapshotter, and also accepts a snapshot of the wrapped state machine.
func (m *Machine) Restore(r io.Reader) error {
	buffered := bufio.NewReader(r)
	pending, err := readPreamble(buffered)
	if err != nil {
		return fmt.Errorf("chunked: failed to restore the unfinished values: %w", err)
	}
	if err := m.inner.Restore(buffered); err != nil {
		return err
	}
	m.pending = pending
	return nil
}

func readPreamble(r *bufio.Reader) (pending []pendingValue, err error) {
	head, err := r.Peek(len(magic))
	if err != nil && err != io.EOF {
		return nil, err
	}
	if string(head) != magic {
		return nil, nil
	}
	if _, err := r.Discard(len(magic)); err != nil {
		return nil, err
	}
	count, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}
	for range count {
		var h valueHeader
		if err := binary.Read(r, binary.BigEndian, &h); err != nil {
			return nil, err
		}
		data, err := io.ReadAll(io.LimitReader(r, h.Size))
		if err != nil {
			return nil, err
		}
		if int64(len(data)) != h.Size {
			return nil, io.ErrUnexpectedEOF
		}
		pending = append(pending, pendingValue{h, [][]byte{data}})
	}
	return pending, nil
}
