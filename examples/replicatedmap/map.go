package main

import (
	"fmt"
	"sync"

	"github.com/tidwall/btree"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node/dispatch"
)

// putCommand sets the value of a key.
type putCommand struct {
	Key   string `json:"key"`
	Value []byte `json:"value,omitempty"`
	writeID
}

func (c putCommand) String() string { return fmt.Sprintf("put %s %s", c.Key, c.Value) }

// deleteCommand removes a key.
type deleteCommand struct {
	Key string `json:"key"`
	writeID
}

func (c deleteCommand) String() string { return "delete " + c.Key }

// writeID identifies a write, so that retries are deduplicated. A client numbers its writes and has
// at most one in flight. Commands without a Client are not deduplicated.
type writeID struct {
	Client   string `json:"client,omitempty"`
	Sequence uint64 `json:"sequence,omitempty"`
}

// outcome is the result of a command. Every member computes the same result.
type outcome struct {
	Index   uint64 `json:"index"`   // log index at which the command was executed
	Existed bool   `json:"existed"` // the key had a previous value
	Stale   bool   `json:"-"`       // skipped because the client has made a newer write
}

// lastWrite is the deduplication record of one client.
type lastWrite struct {
	Sequence uint64  `json:"sequence"`
	Outcome  outcome `json:"outcome"`
}

// maxClients limits the number of deduplication records; only the most recent writers are kept. The
// limit must be the same on every member, because eviction changes the replicated state.
const maxClients = 10_000

// Map is the replicated state machine. Every member applies the same entries in the same order, so
// Map must be deterministic: no clock, no randomness, and no iteration over Go maps.
type Map struct {
	mu sync.RWMutex // Apply writes while HTTP handlers read concurrently
	contents

	commands dispatch.Dispatcher
	put      *dispatch.Command[putCommand, outcome]
	delete   *dispatch.Command[deleteCommand, outcome]
}

// contents is the entire replicated state. The trees are copy-on-write, so a copy takes O(1).
type contents struct {
	pairs   *btree.Map[string, []byte]
	clients *btree.Map[string, lastWrite]
	recent  *btree.Map[uint64, string] // clients, by the log index of their last write
}

// NewMap returns an empty Map.
func NewMap() *Map {
	m := &Map{contents: newContents()}
	// The IDs are stored in the log, so they must never change.
	m.put = dispatch.Register(&m.commands, 1, dispatch.JSON[putCommand]{}, m.applyPut)
	m.delete = dispatch.Register(&m.commands, 2, dispatch.JSON[deleteCommand]{}, m.applyDelete)
	return m
}

func newContents() contents {
	return contents{
		pairs:   btree.NewMap[string, []byte](0),
		clients: btree.NewMap[string, lastWrite](0),
		recent:  btree.NewMap[uint64, string](0),
	}
}

// Apply implements node.StateMachine. The node returns the outcome to the proposer. An error stops
// the node, which is correct for an entry that this version cannot interpret: skipping the entry
// would make the replicas diverge.
func (m *Map) Apply(e raft.Entry) (_ any, err error) {
	if e.Kind != raft.EntryCommand {
		return nil, nil // a leader's no-op entry or a configuration change
	}
	if e.Data, err = m.upgraded(e.Data); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.commands.Apply(e)
}

func (m *Map) applyPut(e raft.Entry, c putCommand) (outcome, error) {
	return m.once(c.writeID, func() outcome {
		_, existed := m.pairs.Set(c.Key, c.Value)
		return outcome{Index: e.Index, Existed: existed}
	}), nil
}

func (m *Map) applyDelete(e raft.Entry, c deleteCommand) (outcome, error) {
	return m.once(c.writeID, func() outcome {
		_, existed := m.pairs.Delete(c.Key)
		return outcome{Index: e.Index, Existed: existed}
	}), nil
}

// once executes a write, unless the client has already made this write or a newer one.
func (m *Map) once(id writeID, execute func() outcome) outcome {
	if id.Client == "" {
		return execute()
	}
	last, known := m.clients.Get(id.Client)
	switch {
	case known && id.Sequence == last.Sequence:
		return last.Outcome
	case known && id.Sequence < last.Sequence:
		return outcome{Stale: true}
	}
	o := execute()
	m.remember(id.Client, lastWrite{id.Sequence, o})
	return o
}

func (c *contents) remember(client string, w lastWrite) {
	if old, known := c.clients.Set(client, w); known {
		c.recent.Delete(old.Outcome.Index)
	}
	c.recent.Set(w.Outcome.Index, client)
	if c.clients.Len() > maxClients {
		_, oldest, _ := c.recent.PopMin()
		c.clients.Delete(oldest)
	}
}

// Get returns the value of a key as of the last locally applied entry. The caller must not modify
// the value.
func (m *Map) Get(key string) (value []byte, ok bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.pairs.Get(key)
}

// Len returns the number of keys.
func (m *Map) Len() int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.pairs.Len()
}
