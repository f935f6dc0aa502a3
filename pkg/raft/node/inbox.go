package node

import (
	"sync"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// inputs is everything that can wait for the loop, by kind.
type inputs struct {
	control   []raft.Message // votes, heartbeats, reads: small, never behind the bulk
	bulk      []raft.Message // entries and their acknowledgements
	seen      []raft.Mark    // marks of ours, told by peers
	proposals []proposal
	rejected  []proposal // over the bound: to be answered
	reads     []func(index uint64, err error)
	written   []written
	fetched   []fetched
	calls     []func(now time.Duration)
	dropped   int // messages that did not fit
}

// proposal is what Submit was given.
type proposal struct {
	data []byte
	done func(Result, error)
}

// inbox collects what goes to the loop, within bounds.
type inbox struct {
	ready  chan struct{} // holds one token while there may be something to take
	urgent func()        // has what a commit waits for taken: at once, if that is possible
	limits Limits

	mu            sync.Mutex
	in            inputs
	proposalBytes int
	messageBytes  int
	senders       map[raft.MemberID]senderUsage // of the messages that wait
	rejecting     bool                          // no more proposals
	closed        bool                          // nothing any more
}

// senderUsage counts the queued messages of one member.
type senderUsage struct{ control, bulk, bytes int }

func newInbox(l Limits) *inbox {
	b := &inbox{ready: make(chan struct{}, 1), limits: l, senders: map[raft.MemberID]senderUsage{}}
	b.urgent = func() { notify(b.ready) }
	return b
}

// receive takes a message from a peer, or drops it: a network may lose messages. One member gets half of the room, so that
// whatever it sends the votes and heartbeats of the others still fit.
func (b *inbox) receive(m raft.Message) {
	size := 0
	for i := range m.Entries {
		size += m.Entries[i].Size()
	}
	b.mu.Lock()
	from := b.senders[m.From]
	switch bulk := m.Type == raft.MsgAppend || m.Type == raft.MsgAppendResp; {
	case b.closed:
	case bulk && len(b.in.bulk) < b.limits.Messages && b.messageBytes+size <= b.limits.MessageBytes &&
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
	b.urgent()
}

// propose takes a proposal; false: the node has stopped, and done was not and will not be called.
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
	b.urgent()
	return true
}

// wrote takes what the appender reports.
func (b *inbox) wrote(w written) {
	b.mu.Lock()
	if !b.closed {
		b.in.written = append(b.in.written, w)
	}
	b.mu.Unlock()
	b.urgent()
}

// put runs add on the inputs, under the lock; false: the node has stopped.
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

// call has the loop run f.
func (b *inbox) call(f func(now time.Duration)) bool {
	return b.put(func(in *inputs) { in.calls = append(in.calls, f) })
}

// rejectProposals lets no proposal in any more.
func (b *inbox) rejectProposals() {
	b.mu.Lock()
	b.rejecting = true
	b.mu.Unlock()
}

// close lets nothing in any more.
func (b *inbox) close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
}

// drain swaps what has queued with spare, an emptied set of inputs.
func (b *inbox) drain(spare *inputs) {
	spare.reset()
	b.mu.Lock()
	b.in, *spare = *spare, b.in
	b.proposalBytes, b.messageBytes = 0, 0
	clear(b.senders)
	b.mu.Unlock()
}

// reset empties the inputs, keeps their memory and lets go of what they pointed to.
func (in *inputs) reset() {
	in.control = emptied(in.control)
	in.bulk = emptied(in.bulk)
	in.seen = emptied(in.seen)
	in.proposals = emptied(in.proposals)
	in.rejected = emptied(in.rejected)
	in.reads = emptied(in.reads)
	in.written = emptied(in.written)
	in.fetched = emptied(in.fetched)
	in.calls = emptied(in.calls)
	in.dropped = 0
}

// keptItems bounds the memory that an idle queue keeps after a burst.
const keptItems = 8192

func emptied[T any](s []T) []T {
	if cap(s) > keptItems {
		return nil
	}
	clear(s)
	return s[:0]
}
