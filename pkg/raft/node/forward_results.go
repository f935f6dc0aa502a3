package node

import (
	"sync"
	"sync/atomic"

	"github.com/coordd/coordd/pkg/raft"
)

// forwardedResults keeps the local results of commands that this member is forwarding. Only the
// leader's response names the entry's index, so the results of all equal commands are kept.
type forwardedResults struct {
	active atomic.Bool // spares the applier the mutex while commands is empty

	mu       sync.Mutex
	commands map[string]*watchedCommand
}

type watchedCommand struct {
	watchers int
	last     *appliedResult
}

// appliedResult is an element of a list in log order. Only watchers refer to earlier elements, so
// the garbage collector frees the results that no watcher can need.
type appliedResult struct {
	index uint64
	value any
	next  atomic.Pointer[appliedResult]
}

// watch returns a list that receives the results of the commands equal to data, until stop is
// called.
func (f *forwardedResults) watch(data []byte) (results *appliedResult, stop func()) {
	key := string(data)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.commands == nil {
		f.commands = make(map[string]*watchedCommand)
	}
	c := f.commands[key]
	if c == nil {
		c = &watchedCommand{last: &appliedResult{}}
		f.commands[key] = c
	}
	c.watchers++
	f.active.Store(true)
	return c.last, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		c.watchers--
		if c.watchers == 0 {
			delete(f.commands, key)
		}
		f.active.Store(len(f.commands) > 0)
	}
}

// record must be called before the applier publishes the entry's index.
func (f *forwardedResults) record(e *raft.Entry, value any) {
	if !f.active.Load() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := f.commands[string(e.Data)]; c != nil {
		result := &appliedResult{index: e.Index, value: value}
		c.last.next.Store(result)
		c.last = result
	}
}

func (r *appliedResult) find(index uint64) (value any, ok bool) {
	for ; r != nil; r = r.next.Load() {
		if r.index == index {
			return r.value, true
		}
	}
	return nil, false
}
