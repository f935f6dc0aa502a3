package main

import (
	"io"
	"sync"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/node/chunked"
)

// register is a state machine that keeps the latest command.
type register struct {
	mu    sync.Mutex
	value []byte // replaced, never modified
}

// wrap lets a register receive values of up to maxValueBytes.
func wrap(r *register) (*chunked.Machine, error) {
	return chunked.Wrap(r, chunked.Options{MaxValueBytes: maxValueBytes})
}

func (r *register) get() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.value
}

func (r *register) set(value []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.value = value
}

func (r *register) Apply(e raft.Entry) (any, error) {
	if e.Kind == raft.EntryCommand {
		r.set(e.Data)
	}
	return nil, nil
}

func (r *register) Snapshot() (node.SnapshotView, error) { return view(r.get()), nil }

func (r *register) Restore(from io.Reader) error {
	value, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	r.set(value)
	return nil
}

type view []byte

func (v view) Save(w io.Writer) error {
	_, err := w.Write(v)
	return err
}

func (view) Release() {}
