package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// Approximately how long follower reads are redirected to the leader after a node fails to respond,
// and after NATS denies a read. The second period is longer because the server logs every denial.
const fallbackAfterTimeout, fallbackAfterDenial = time.Second, time.Minute

// WithFollowerReads lets the node that the client is connected to serve [Client.LockInfo],
// [Client.ListLocks], [Lock.Verify] and sequence lookups. With an external NATS server, any node
// may serve them. The reads remain linearizable, and do not cause the client to move to the
// leader's server. The client falls back to the leader if the node cannot serve a read or the user
// lacks permission. By default, the leader serves all reads.
func WithFollowerReads() Option { return func(c *config) { c.followerReads = true } }

// Index returns the highest log index that the client has seen in responses and session events. The
// state at that index reflects everything that the client's successful calls have written or read.
// Pass it to [Client.AtLeast] on this or another client. Index sends no request.
func (c *Client) Index() uint64 { return c.conn.index.Load() }

// Reader performs reads that reflect at least a given log index. Create one with [Client.AtLeast].
type Reader struct {
	c   *Client
	cfg config
}

// AtLeast returns a Reader whose reads reflect all log entries up to and including index. Use
// c.AtLeast(c.Index()) for read-your-writes consistency.
//
// Reads are routed as with [WithFollowerReads], but a node that has applied the entry responds
// without contacting the leader. The result may therefore miss later writes; never use it to decide
// who holds a lock. If index is 0, reads are linearizable. If the cluster has not reached index,
// they fail with [ErrBadRequest].
func (c *Client) AtLeast(index uint64) *Reader {
	r := &Reader{c, c.cfg}
	r.cfg.followerReads = true
	r.cfg.minIndex = index
	return r
}

// LockInfo is like [Client.LockInfo], with the Reader's consistency.
func (r *Reader) LockInfo(ctx context.Context, name string) (LockInfo, error) {
	return r.c.lockInfo(ctx, r.cfg, name)
}

// ListLocks is like [Client.ListLocks], with the Reader's consistency.
func (r *Reader) ListLocks(ctx context.Context, prefix string) iter.Seq2[LockInfo, error] {
	return r.c.listLocks(ctx, r.cfg, verb.LockList, prefix)
}

// Sequence returns the state of a sequence.
func (r *Reader) Sequence(ctx context.Context, name string) (*coorddv1.Sequence, error) {
	if err := checkName("sequence", name); err != nil {
		return nil, err
	}
	var rep coorddv1.SequenceReply
	req := &coorddv1.SequenceRequest{Cluster: r.c.clusterID(), MinIndex: r.cfg.minIndex}
	if _, err := r.c.request(ctx, r.cfg, verb.IDGet, name, req, &rep); err != nil {
		return nil, fmt.Errorf("sequence %q: %w", name, err)
	}
	return rep.GetSequence(), nil
}

// atAnyNode returns the follower-read variant of v, or nil if v must be sent to the leader.
func (c *config) atAnyNode(v *verb.Spec) *verb.Spec {
	switch {
	case v.Scope == verb.AnyNode:
		return v
	case c.followerReads:
		return v.AtAnyNode()
	}
	return nil
}

// readAnywhere sends the any-node verb v once, then falls back to the leader. It returns the start
// time of the call.
func (c *Client) readAnywhere(
	ctx context.Context, cfg *config, v *verb.Spec, name string, req, rep proto.Message,
) (instant, error) {
	cn, began := c.conn, c.clock.Now()
	until := cn.leaderReadsUntil.Load()
	if ctx.Err() == nil && cn.connected.Load() && (until == 0 || int64(began.Mono) >= until) {
		timeout := min(firstAttemptTimeout+2*cn.failover.latency(), cfg.timeout/2)
		fallback, err := cn.sendOnce(ctx, cfg.subject(v, name), timeout, req, rep)
		if fallback == 0 {
			return began, err
		}
		cn.log.Debug("temporarily sending reads to the leader", "why", err)
		cn.leaderReadsUntil.Store(int64(c.clock.Now().Mono + jitter(fallback)))
	}
	req, atLeast := withoutMinIndex(req)
	q := requestOptions{
		subject:          cfg.subject(v.Base, name),
		limit:            max(cfg.timeout-(c.clock.Now().Mono-began.Mono), cfg.timeout/2),
		noLeaderAffinity: true,
	}
	if _, err := c.roundTrip(ctx, q, req, rep); err != nil {
		return began, err
	}
	if m, ok := rep.(interface{ GetIndex() uint64 }); ok && m.GetIndex() < atLeast {
		return began, errorOf(coorddv1.FutureIndex(atLeast, m.GetIndex()), "")
	}
	return began, nil
}

// withoutMinIndex removes min_index from a request and returns its value, because an older leader
// rejects the field.
func withoutMinIndex(req proto.Message) (proto.Message, uint64) {
	m, ok := req.(interface{ GetMinIndex() uint64 })
	if !ok || m.GetMinIndex() == 0 {
		return req, 0
	}
	plain := proto.Clone(req).ProtoReflect()
	plain.Clear(plain.Descriptor().Fields().ByName("min_index"))
	return plain.Interface(), m.GetMinIndex()
}

// sendOnce sends a single attempt. If the result is not final, fallback is how long to send reads
// to the leader instead.
//
// A response does not reset the failover timer. A server with broken routes still serves reads, and
// the client must leave it before its sessions expire.
func (cn *conn) sendOnce(
	ctx context.Context, subject string, timeout time.Duration, req, rep proto.Message,
) (fallback time.Duration, err error) {
	a := cn.newPending(request{subject: subject})
	defer a.end()
	body, err := proto.MarshalOptions{}.MarshalAppend(a.buf[:0], req)
	if err != nil {
		return 0, fmt.Errorf("failed to encode request on %s: %w", subject, err)
	}
	reconnected := cn.reconnected()
	if err := cn.publish(ctx, &a.x, body); err != nil {
		return fallbackAfterTimeout, err
	}
	a.timer.Reset(timeout)
	select {
	case <-ctx.Done():
		cn.silent.Store(true)
		// Stop using an unresponsive node even if the caller's deadline always expires before
		// timeout.
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			cn.leaderReadsUntil.Store(int64(cn.clock.Now().Mono + jitter(fallbackAfterTimeout)))
		}
		return 0, contextError(ctx)
	case <-reconnected:
		return fallbackAfterTimeout, ErrNoLeader
	case <-a.timer.C():
		if e := cn.denied(ctx, subject, a.x.priorErr); e != nil {
			return fallbackAfterDenial, e
		}
		cn.checkHealth(nil)
		return fallbackAfterTimeout, ErrTimeout
	case got := <-a.x.responses:
		a.unhandled = true
		return cn.handleSingleResponse(got, subject, rep)
	}
}

func (cn *conn) handleSingleResponse(
	got response, subject string, rep proto.Message,
) (fallback time.Duration, err error) {
	switch {
	case got.denied != nil:
		return fallbackAfterDenial, got.denied
	case noResponders(got.msg):
		return fallbackAfterTimeout, ErrNoLeader
	}
	if e := replyError(got.msg); e.GetRetryable() {
		return fallbackAfterTimeout, errorOf(e, "")
	} else if e != nil {
		return 0, rejectionOf(e, "")
	}
	if err := unmarshal(got.msg.Data, rep); err != nil {
		return 0, fmt.Errorf("failed to decode response on %s: %w", subject, err)
	}
	cn.recordResponseIndex(got.msg.Data)
	return 0, nil
}

// recordResponseIndex records the log index of a response. The index is the first field of every
// response that has one, except for batches.
func (cn *conn) recordResponseIndex(data []byte) {
	if len(data) > 0 && uint64(data[0]) == protowire.EncodeTag(1, protowire.VarintType) {
		index, _ := protowire.ConsumeVarint(data[1:])
		cn.recordIndex(index)
	}
}

func (cn *conn) recordIndex(index uint64) {
	for {
		if known := cn.index.Load(); index <= known || cn.index.CompareAndSwap(known, index) {
			return
		}
	}
}
