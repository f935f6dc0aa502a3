package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

const (
	// chunkBytes is the maximum size of a snapshot chunk.
	chunkBytes = 256 << 10
	// maxSnapshotSends is the maximum number of concurrent outgoing snapshot transfers.
	maxSnapshotSends = 2
	// chunkTimeout is the timeout for one chunk, including the Messenger's retries. After a timeout
	// the transfer is reported to the core as failed, and the core starts another once the member
	// responds again. The receiver keeps the data received so far.
	chunkTimeout = 10 * time.Second
	// maxCorruptRetries limits the send attempts for a snapshot that fails verification on the
	// receiver.
	maxCorruptRetries = 3
)

// snapshotSender sends snapshots to members that need compacted entries. The core requests each
// transfer with a MsgSnapshot.
type snapshotSender struct {
	n       *Node
	slots   chan struct{} // semaphore for running transfers
	opening chan struct{} // lock that makes concurrent transfers share an on-demand snapshot
	limiter rateLimiter

	mu        sync.Mutex
	transfers map[raft.MemberID]*snapshotTransfer
	ended     bool
	running   sync.WaitGroup
}

// snapshotTransfer is an outgoing snapshot transfer to one member.
type snapshotTransfer struct {
	message    raft.Message
	cancel     context.CancelFunc
	sent, size atomic.Int64
}

func newSnapshotSender(n *Node) *snapshotSender {
	return &snapshotSender{
		n:         n,
		slots:     make(chan struct{}, maxSnapshotSends),
		opening:   make(chan struct{}, 1),
		transfers: make(map[raft.MemberID]*snapshotTransfer),
		limiter:   rateLimiter{perSecond: float64(n.cfg.Limits.SnapshotBytesPerSecond)},
	}
}

// start starts the transfer that a MsgSnapshot requests. It cancels any earlier transfer to the
// same member, which the core no longer tracks.
func (o *snapshotSender) start(m raft.Message) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended {
		return
	}
	if old := o.transfers[m.To]; old != nil {
		old.cancel()
	}
	ctx, cancel := context.WithCancel(o.n.ctx)
	t := &snapshotTransfer{message: m, cancel: cancel}
	o.transfers[m.To] = t
	o.running.Go(func() {
		defer o.n.haltOnPanic()
		defer cancel()
		err := o.run(ctx, t)
		if !o.remove(t) {
			return // superseded, or leadership ended; the core expects no result
		}
		if err != nil {
			o.n.cfg.Logger.Warn("failed to send snapshot", "peer", m.To, "index", m.Snapshot.Index, "error", err)
		}
		o.n.in.call(func(now time.Duration) { o.n.loop.core.SnapshotDone(m.To, m.Snapshot.Index, err == nil, now) })
	})
}

// remove unregisters a transfer and reports whether it was still registered.
func (o *snapshotSender) remove(t *snapshotTransfer) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.transfers[t.message.To] != t {
		return false
	}
	delete(o.transfers, t.message.To)
	return true
}

// cancelAll cancels all transfers. It is called when this member loses leadership.
func (o *snapshotSender) cancelAll() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, t := range o.transfers {
		t.cancel()
		delete(o.transfers, id)
	}
}

// close cancels all transfers, prevents new ones and waits for their goroutines to exit.
func (o *snapshotSender) close() {
	o.mu.Lock()
	o.ended = true
	o.mu.Unlock()
	o.cancelAll()
	o.running.Wait()
}

// sent returns the bytes transferred to a member so far, and the total size of the snapshot.
func (o *snapshotSender) sent(to raft.MemberID) (sent, size int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if t := o.transfers[to]; t != nil {
		return t.sent.Load(), t.size.Load()
	}
	return 0, 0
}

// run sends the latest snapshot, and retries until the member has a complete copy.
func (o *snapshotSender) run(ctx context.Context, t *snapshotTransfer) error {
	select {
	case o.slots <- struct{}{}:
		defer func() { <-o.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for damaged := 0; ; {
		r, err := o.open(ctx)
		if err != nil {
			return fmt.Errorf("failed to open the latest snapshot: %w", err)
		}
		err = o.stream(ctx, t, r)
		if errors.Is(err, errDamaged) {
			// Check whether the local file is corrupt, so that it is not resent forever.
			damaged++
			if damaged < maxCorruptRetries {
				err = o.n.verify(r)
			}
		}
		if cerr := r.Close(); cerr != nil && err == nil {
			err = cerr
		}
		if errors.Is(err, errNewerSnapshot) || errors.Is(err, errRestartTransfer) {
			continue
		}
		return err
	}
}

var (
	errDamaged         = errors.New("snapshot failed verification on the receiver")
	errReceiverBusy    = errors.New("member is not ready to accept a snapshot")
	errNewerSnapshot   = errors.New("a newer snapshot is required")
	errRestartTransfer = errors.New("transfer must be restarted")
)

// verify checks a local snapshot by reading all of it. A corrupt snapshot is set aside and replaced
// with a new one.
func (n *Node) verify(r storage.SnapshotReader) error {
	_, err := io.Copy(io.Discard, r)
	if err == nil {
		return errRestartTransfer
	}
	m := r.Info().Meta
	n.cfg.Logger.Error("local snapshot is corrupt; taking a new one", "index", m.Index, "error", err)
	// This must follow SetAside, because the new snapshot may have the same index.
	defer n.snaps.discardCorrupt(m.Index)
	return errors.Join(err, n.cfg.Snapshots.SetAside(m.Index, m.Term, err))
}

// stream sends one snapshot file, starting at the offset that the receiver requests.
func (o *snapshotSender) stream(ctx context.Context, t *snapshotTransfer, r storage.SnapshotReader) error {
	info, m := r.Info(), &t.message
	t.size.Store(info.Size)
	c := chunk{
		term:        m.Term,
		session:     m.Session,
		incarnation: o.n.startupState.Incarnation,
		meta:        info.Meta,
		size:        info.Size,
	}
	buffer := make([]byte, chunkBytes)
	for {
		response, err := o.sendChunk(ctx, m.To, &c)
		if err != nil {
			return err
		}
		switch {
		case response.state == progressDone:
			t.sent.Store(info.Size)
			return nil
		case response.state == progressCorrupt:
			return errDamaged
		case response.state == progressBusy:
			return errReceiverBusy
		case response.offset > info.Size || (response.offset == info.Size && len(c.data) > 0):
			return fmt.Errorf("member requested invalid offset %d of %d bytes: %w", response.offset, info.Size, errFrame)
		}
		if accepted := response.offset - c.offset; len(c.data) > 0 && accepted > 0 {
			o.n.cfg.Observer.SnapshotSent(m.To, int(accepted))
		}
		t.sent.Store(response.offset)
		if o.n.base.Load() > info.Meta.Index {
			return errNewerSnapshot // the entries after this snapshot are already compacted
		}
		n, err := r.ReadAt(buffer[:min(chunkBytes, info.Size-response.offset)], response.offset)
		if err != nil && (!errors.Is(err, io.EOF) || response.offset+int64(n) != info.Size) {
			return fmt.Errorf("failed to read the snapshot: %w", err)
		}
		c.offset = response.offset
		c.data = buffer[:n]
		if err := o.limiter.wait(ctx, n); err != nil {
			return err
		}
	}
}

func (o *snapshotSender) sendChunk(ctx context.Context, to raft.MemberID, c *chunk) (progress, error) {
	ctx, cancel := context.WithTimeout(ctx, chunkTimeout)
	defer cancel()
	b, err := o.n.cfg.Transport.Request(ctx, to, c.encode())
	if err != nil {
		return progress{}, err
	}
	return decodeProgress(b)
}

// rateLimiter limits throughput in bytes per second.
type rateLimiter struct {
	perSecond  float64
	mu         sync.Mutex
	nextSendAt time.Time
}

// wait blocks until the given number of bytes may be sent.
func (p *rateLimiter) wait(ctx context.Context, bytes int) error {
	p.mu.Lock()
	now := time.Now()
	if p.nextSendAt.Before(now) {
		p.nextSendAt = now
	}
	wait := p.nextSendAt.Sub(now)
	p.nextSendAt = p.nextSendAt.Add(time.Duration(float64(bytes) / p.perSecond * float64(time.Second)))
	p.mu.Unlock()
	if wait <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
