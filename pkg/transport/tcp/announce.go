package tcp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/base/dialerr"
	"github.com/coordd/coordd/internal/raft/clusterprobe"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/internal/exchange"
	"github.com/coordd/coordd/pkg/transport/wire"
)

// Announce sends this node's identity and body to the node that listens at address. If a name
// has several IP addresses, Announce tries the next one after any result from outside a cluster.
func (t *Transport) Announce(ctx context.Context, address string, body []byte) ([]byte, error) {
	t.mu.Lock()
	started := t.handler != nil
	t.mu.Unlock()
	return exchange.RetryAnnounce(ctx, address, body, func(ctx context.Context) (wire.Status, []byte, error) {
		if !started || t.closingCtx.Err() != nil {
			return 0, nil, ErrClosed
		}
		return t.announce(ctx, address, body)
	})
}

// evidence ranks what the result of an announcement shows about a cluster behind a name.
type evidence int

const (
	unusableAddress evidence = iota
	noListener
	otherCluster
	noCluster
	unknownResult
	clusterFound
)

// announceResult is the result of an announcement to one IP address.
type announceResult struct {
	status  wire.Status
	body    []byte
	cluster raft.ClusterID // of the responding node
	err     error
}

func (r *announceResult) evidence(addr netip.Addr) evidence {
	var rejection *transport.Refusal
	rejected := errors.As(r.err, &rejection)
	switch {
	case !r.cluster.IsZero(), rejected && rejection.HasBegun():
		return clusterFound
	case r.err == nil && r.status != wire.StatusBusy:
		return noCluster
	case rejected && rejection.Kind == transport.RejectCluster:
		return otherCluster
	case errors.Is(r.err, syscall.ECONNREFUSED):
		return noListener
	case dialerr.LacksIPv6(addr, r.err):
		return unusableAddress
	}
	return unknownResult
}

// announce makes one announcement attempt. It tries the IP addresses of a name until a member of a
// cluster responds, because the name may also list empty nodes, such as this one.
func (t *Transport) announce(ctx context.Context, address string, body []byte) (wire.Status, []byte, error) {
	var resolved atomic.Pointer[[]netip.Addr] // stays nil if Config.Dial or a carrier resolves the name
	best := t.announceOnce(ctx, address, body, func(ctx context.Context, host string) ([]netip.Addr, error) {
		// Remembered addresses are not used: the caller may conclude from the result that no member
		// has this name.
		if resolved.Load() == nil {
			addrs, err := t.hosts.Resolve(ctx, host)
			if err != nil {
				return nil, err
			}
			resolved.Store(&addrs)
		}
		return (*resolved.Load())[:1], nil
	})
	if addrs := resolved.Load(); addrs != nil {
		strongest := best.evidence((*addrs)[0])
		for _, addr := range (*addrs)[1:] {
			if strongest == clusterFound {
				break
			}
			result := t.announceOnce(ctx, address, body, func(context.Context, string) ([]netip.Addr, error) {
				return []netip.Addr{addr}, nil
			})
			if e := result.evidence(addr); e > strongest {
				best = result
				strongest = e
			}
		}
	}
	return best.status, best.body, best.err
}

// announceOnce sends an announcement on a new connection.
func (t *Transport) announceOnce(ctx context.Context, address string, body []byte, resolve resolver) announceResult {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.closingCtx, cancel)()
	conn, err := t.open(ctx, address, resolve, t.cfg.Plaintext)
	if err != nil {
		return announceResult{err: t.orClosed(err)}
	}
	defer closeNow(conn)
	defer context.AfterFunc(ctx, func() { closeNow(conn) })()
	tune(conn, &t.cfg)
	frame := wire.AppendAnnounce(nil, &wire.Announce{
		MinVersion: wire.MinVersionOf(transport.Messages),
		MaxVersion: wire.MaxVersion,
		Self:       clusterprobe.Sender(ctx, t.identity()),
		Address:    address,
		Body:       body,
	})
	// One deadline covers the first frame and any TLS exchange before it.
	conn.SetDeadline(time.Now().Add(t.cfg.HandshakeTimeout))
	if _, err := conn.Write(frame); err != nil {
		return announceResult{err: t.orClosed(fmt.Errorf("failed to send announcement: %w", err))}
	}
	// Only the caller's context limits how long to wait for the response.
	conn.SetDeadline(time.Time{})
	response, err := wire.NewReader(conn, wire.AnnouncedLimit).Next()
	if err != nil {
		if isAlert(err) {
			return announceResult{err: &transport.Refusal{Kind: transport.RejectTLS, Text: address + ": " + describeAlert(err)}}
		}
		if foreign := foreignProtocolError(err); foreign != nil {
			return announceResult{err: foreign}
		}
		return announceResult{err: t.orClosed(fmt.Errorf("failed to read response: %w", closedBy(err)))}
	}
	return t.checkAnnounceReply(conn, response, address, clusterprobe.From(ctx))
}

// checkAnnounceReply validates the response to an announcement. probe may be nil.
func (t *Transport) checkAnnounceReply(
	conn net.Conn, frame wire.Frame, address string, probe *clusterprobe.Probe,
) announceResult {
	switch frame.Kind {
	case wire.KindAnnounced:
		a, err := wire.DecodeAnnounced(owned(frame))
		if err != nil {
			return announceResult{err: rejectionOf(err, address)}
		}
		r := t.verifyIdentity(conn, a.Self)
		if r == nil && probe == nil {
			r = transport.AdmitStranger(t.identity(), a.Self)
		}
		if r != nil {
			return announceResult{err: r}
		}
		a.Self.Address = address
		if probe != nil { // the search continues past this node's own cluster
			probe.Record(a.Self)
			return announceResult{status: a.Status, body: a.Body, cluster: probe.Other.Cluster}
		}
		t.handler.Seen(a.Self, transport.Witnessed{})
		return announceResult{status: a.Status, body: a.Body, cluster: a.Self.Cluster}
	case wire.KindRefuse:
		rejected, err := wire.DecodeRefuse(frame.Body)
		if err != nil {
			return announceResult{err: rejectionOf(err, address)}
		}
		return announceResult{err: &transport.Refusal{Kind: rejected.Kind, Text: rejected.Text}}
	}
	return announceResult{
		err: rejectionOf(fmt.Errorf("%w: unexpected frame kind %d in response to an announcement",
			wire.ErrMalformed, frame.Kind), address),
	}
}

// orClosed returns ErrClosed if the transport is closing, and err otherwise.
func (t *Transport) orClosed(err error) error {
	if t.closingCtx.Err() != nil {
		return ErrClosed
	}
	return err
}

// handleAnnounce handles an announcement on the connection's goroutine.
func (t *Transport) handleAnnounce(conn net.Conn, frame wire.Frame, entry *pendingEntry) {
	a, err := wire.DecodeAnnounce(owned(frame))
	switch {
	case errors.Is(err, wire.ErrVersion):
		t.rejectCaller(conn, 0, &transport.Refusal{Kind: transport.RejectProtocol, Text: err.Error()})
		return
	case err != nil:
		t.recordRejection(callerLogKey(originOf(conn), 0, transport.RejectFrame), rejectionOf(err, remoteHost(conn)))
		return
	}
	r := t.verifyIdentity(conn, a.Self)
	if r == nil {
		r = transport.AdmitStranger(t.identity(), a.Self)
	}
	if r == nil {
		r = t.rejectDuplicate(a.Self, remoteHost(conn))
	}
	if r != nil {
		t.rejectCaller(conn, 0, r)
		return
	}
	// From here on, the connection counts against the announcement limit instead of the handshake
	// limit.
	if !t.pending.remove(entry) {
		return
	}
	conn.SetDeadline(time.Time{})
	ctx, cancel := context.WithCancel(t.closedCtx)
	defer cancel()
	// The connecting peer sends nothing more, so the read returns only when the connecting peer
	// disconnects or misbehaves.
	t.running.Go(func() {
		io.CopyN(io.Discard, conn, 1)
		cancel()
	})
	version, _ := wire.Choose(a.MinVersion, a.MaxVersion)
	status, body, ok := t.server.Announce(ctx, originOf(conn), a.Self, a.Body)
	if !ok {
		return
	}
	response := wire.AppendAnnounced(nil, &wire.Announced{
		Version: version,
		Self:    t.identity(),
		Status:  status,
		Body:    body,
	})
	out := newWriter(conn, &t.cfg)
	// The response is not resent: the connecting peer retries the announcement.
	out.write([][]byte{response}, "")
}
