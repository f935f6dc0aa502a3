package node

import (
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// inputs holds the queued inputs of the loop, grouped by kind.
type inputs struct {
	control   []raft.Message // votes, heartbeats and reads; never queued behind bulk messages
	bulk      []raft.Message // appends and their responses
	seen      []raft.Mark    // this member's durable log positions, as reported by peers
	proposals []proposal
	rejected  []proposal // proposals that exceeded the limit; the loop rejects them
	reads     []func(index uint64, err error)
	written   []written
	fetched   []fetched
	calls     []func(now time.Duration)
	dropped   int // number of messages dropped
}

// proposal holds the arguments of a Submit call.
type proposal struct {
	data []byte
	done func(Result, error)
}

// inbox is the bounded input queue of the loop.
type inbox struct {
	ready         chan struct{} // holds a token while inputs may be pending
	processUrgent func()        // processes commit-critical inputs, inline if possible
	limits        Limits

	mu            sync.Mutex
	in            inputs
	proposalBytes int
	messageBytes  int
	senders       map[raft.MemberID]senderUsage // capacity used by queued messages
	rejecting     bool                          // new proposals are rejected
	closed        bool                          // all new inputs are rejected
}

// senderUsage counts the queued messages of one member.
type senderUsage struct{ control, bulk, bytes int }

func newInbox(l Limits) *inbox {
	b := &inbox{ready: make(chan struct{}, 1), limits: l, senders: map[raft.MemberID]senderUsage{}}
	b.processUrgent = func() { notify(b.ready) }
	return b
}

// receive queues a message from a peer, or drops it if the queue is full, which Raft tolerates. A
// single member may use at most half of the capacity, so that it cannot crowd out the votes and
// heartbeats of other members.
func (b *inbox) receive(m raft.Message) {
	size := 0
	for i := range m.Entries {
		size += m.Entries[i].Size()
	}
	b.mu.Lock()
	from := b.senders[m.From]
	// An empty queue accepts any size, because the leader would resend the same append forever.
	fits := b.messageBytes == 0 || b.messageBytes+size <= b.limits.MessageBytes
	switch bulk := m.Type == raft.MsgAppend || m.Type == raft.MsgAppendResp; {
	case b.closed:
	case bulk && len(b.in.bulk) < b.limits.Messages && fits &&
		2*from.bulk < b.limits.Messages && (from.bulk == 0 || 2*(from.bytes+size) <= b.limits.MessageBytes):
		b.in.bulk = append(b.in.bulk, m)
		b.messageBytes += size
		from.bulk++
		from.bytes += size
	case !bulk && len(b.in.control) < b.limits.Messages && 2*from.control < b.limits.Messages:
		b.in.control = append(b.in.control, m)
		from.control++
	default:
		b.in.dropped++
	}
	b.senders[m.From] = from
	b.mu.Unlock()
	b.processUrgent()
}

// propose queues a proposal. It returns false if the node has stopped, in which case done is never
// called.
func (b *inbox) propose(p proposal) bool {
	b.mu.Lock()
	switch {
	case b.rejecting || b.closed:
		b.mu.Unlock()
		return false
	case len(b.in.proposals) >= b.limits.Proposals,
		b.proposalBytes > 0 && b.proposalBytes+len(p.data) > b.limits.ProposalBytes:
		b.in.rejected = append(b.in.rejected, p)
	default:
		b.in.proposals = append(b.in.proposals, p)
		b.proposalBytes += len(p.data)
	}
	b.mu.Unlock()
	b.processUrgent()
	return true
}

// wrote queues a write report from the appender.
func (b *inbox) wrote(w written) {
	b.mu.Lock()
	if !b.closed {
		b.in.written = append(b.in.written, w)
	}
	b.mu.Unlock()
	b.processUrgent()
}

// put calls add with the lock held. It returns false if the node has stopped.
func (b *inbox) put(add func(in *inputs)) bool {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return false
	}
	add(&b.in)
	b.mu.Unlock()
	notify(b.ready)
	return true
}

// call schedules f to run on the loop.
func (b *inbox) call(f func(now time.Duration)) bool {
	return b.put(func(in *inputs) { in.calls = append(in.calls, f) })
}

// rejectProposals makes the inbox reject all further proposals.
func (b *inbox) rejectProposals() {
	b.mu.Lock()
	b.rejecting = true
	b.mu.Unlock()
}

// close makes the inbox reject all further inputs.
func (b *inbox) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
}

// drain resets spare and swaps it with the queued inputs.
func (b *inbox) drain(spare *inputs) {
	spare.reset()
	b.mu.Lock()
	b.in, *spare = *spare, b.in
	b.proposalBytes = 0
	b.messageBytes = 0
	clear(b.senders)
	b.mu.Unlock()
}

// reset empties the slices, keeping their capacity but releasing the references that they hold.
func (in *inputs) reset() {
	in.control = resetSlice(in.control)
	in.bulk = resetSlice(in.bulk)
	in.seen = resetSlice(in.seen)
	in.proposals = resetSlice(in.proposals)
	in.rejected = resetSlice(in.rejected)
	in.reads = resetSlice(in.reads)
	in.written = resetSlice(in.written)
	in.fetched = resetSlice(in.fetched)
	in.calls = resetSlice(in.calls)
	in.dropped = 0
}

// maxIdleCapacity limits the capacity that an idle queue retains after a burst.
const maxIdleCapacity = 8192

func resetSlice[T any](s []T) []T {
	if cap(s) > maxIdleCapacity {
		return nil
	}
	clear(s)
	return s[:0]
}
