package client

import (
	"context"
	"errors"
	"fmt"
	neturl "net/url"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/callopt"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// dialTimeout bounds one connection attempt to one server. It must be short, because nats.go
	// holds its lock while dialing and a hung server blocks all other operations.
	dialTimeout = time.Second
	// longestDial caps the dial timeout, which grows while attempts fail. A server may take this
	// long to check bcrypt passwords when many clients connect concurrently. Reconnects start with
	// the timeout of the successful attempt.
	longestDial = 8 * time.Second
	// reconnectBackoff is the delay between two passes over all servers. It grows with the number
	// of passes, up to longestReconnectBackoff.
	reconnectBackoff, longestReconnectBackoff = 20 * time.Millisecond, time.Second
	// acceptQueueTimeout is how long Connect keeps trying, regardless of the client timeout, while
	// a server is up but has not accepted the client yet. The server checks passwords one at a
	// time.
	acceptQueueTimeout = 30 * time.Second
	// writeTimeout bounds a write to a server that has stopped reading.
	writeTimeout = 2 * time.Second
)

// Connect connects to NATS and returns a client. url is a server URL or a comma-separated list of
// them; the client discovers further servers after it connects. Connect sends no request to coordd.
//
// Connect retries until a server accepts the connection, ctx is done, or the client timeout (see
// [WithTimeout]) expires. It extends that timeout to 30 seconds while a server is up but slow to
// authenticate clients. Permanent failures, such as an untrusted certificate or credentials that
// are rejected twice, are not retried.
//
// Existing sessions have priority. While many clients of this process with the same url, subject
// prefix and user have overdue renewals, or many are connecting, Connect first waits for up to 30
// seconds, or for the client timeout if that is longer. Its error then also matches [ErrBusy].
//
// The error describes the failure for each server. It matches [ErrDenied] if a server rejected the
// credentials, and [ErrNoLeader] if Connect timed out.
//
// If the program may start before the servers, pass [nats.RetryOnFailedConnect] to
// [WithNATSOptions]. Connect then returns immediately, and blocking calls also wait for the
// connection.
//
// A client with a high request rate later reconnects to the leader's NATS server. To choose the
// server yourself, pass [nats.ReconnectToServer] to [WithNATSOptions].
func Connect(ctx context.Context, url string, opts ...Option) (*Client, error) {
	cfg, err := newConfig(opts)
	if err != nil {
		return nil, err
	}
	cfg.grace = callopt.Of(ctx).Grace
	cfg.onLookup = callopt.Of(ctx).OnLookup
	servers, err := natsconn.ParseURLs(url)
	if err != nil {
		return nil, localError(coorddv1.CodeBadRequest, "failed to parse NATS URL: %v", err)
	}
	url = strings.Join(servers, ",")
	c := newClient(cfg)
	// NATS may call a handler before Connect returns, so the handlers wait for c.conn to be set.
	ready := make(chan struct{})
	onError := func(nc *nats.Conn, sub *nats.Subscription, err error) {
		<-ready
		if c.conn != nil {
			c.conn.asyncError(nc, sub, err)
		}
	}
	onLameDuck := func(*nats.Conn) {
		<-ready
		if c.conn != nil {
			c.conn.handleLameDuck()
		}
	}
	defer close(ready)
	a := newLeaderAffinity(servers)
	onDialError := func(err error) {
		if c := a.client.Load(); c != nil {
			c.conn.recordReconnectError(err)
		}
	}
	cfg.nats = append(slices.Clip(cfg.nats), observeDialErrors(onDialError), a.pool.option)
	key := limiterKey(url, cfg)
	limiter := acquireLimiter(key)
	defer limiter.release()
	leave, err := limiter.enter(ctx, cfg)
	if err != nil {
		return nil, err
	}
	nc, err := dial(ctx, url, cfg, new(memberVerifier).option(servers),
		nats.ErrorHandler(onError), nats.ReconnectToServer(a.selectServer),
		nats.LameDuckModeHandler(onLameDuck), nats.PingInterval(limiter.pingInterval()))
	leave()
	if err != nil {
		return nil, err
	}
	a.reconnect.start(nc, len(servers) == 1)
	a.pool.record(nc)
	a.disabled.Store(reflect.ValueOf(nc.Opts.ReconnectToServerCB).Pointer() != reflect.ValueOf(a.selectServer).Pointer())
	if err := c.start(nc, a); err != nil {
		nc.Close()
		return nil, err
	}
	c.conn.limiter = acquireLimiter(key) // no session exists yet that could read the field
	a.client.Store(c)
	c.conn.recordServer()
	if report := callopt.Of(ctx).OnConnect; report != nil {
		report(c.conn.explainDisconnect)
	}
	return c, nil
}

func dial(ctx context.Context, url string, cfg config, last nats.Option, handlers ...nats.Option) (*nats.Conn, error) {
	options := []nats.Option{
		nats.Timeout(dialTimeout), // must be first; each attempt replaces it with a longer timeout
		nats.Name("coordd client " + cfg.owner),
		nats.ReconnectBufSize(-1), // fail instead of buffering requests while disconnected
		nats.MaxReconnects(-1),
		nats.ReconnectWait(reconnectBackoff),
		nats.CustomReconnectDelay(func(rounds int) time.Duration {
			return jitter(min(max(reconnectBackoff, time.Duration(rounds)*reconnectBackoff/50), longestReconnectBackoff))
		}),
		nats.IgnoreAuthErrorAbort(), // servers may accept different credentials during a rotation
		nats.PingInterval(pingInterval),
		nats.MaxPingsOutstanding(2),
		nats.FlusherTimeout(writeTimeout),
		// Reconnect after a failed flush, or the server could miss a subscription.
		nats.ReconnectOnFlusherError(),
	}
	options = append(append(append(options, handlers...), cfg.nats...), PrivateInbox, natsconn.RememberAddresses(), last)
	callerCtx := ctx
	ctx, cancel := clock.WithTimeout(callerCtx, cfg.clock, cfg.timeout, errCallTimeout)
	defer func() { cancel() }()
	began := cfg.clock.Now().Mono
	diagnoser := natsconn.Diagnoser{URLs: strings.Split(url, ","), Options: options}
	backoff := firstBackoff
	timeout := dialTimeout
	for {
		// Copy the slice, because an abandoned attempt may still be reading it.
		options = append([]nats.Option{nats.Timeout(timeout)}, options[1:]...)
		nc, err := natsconn.Dial(ctx, url, options)
		if err == nil {
			return nc, nil
		}
		if diagnosis := diagnoser.PermanentCause(callerCtx, err); diagnosis != nil {
			if diagnosis.Kind() == natsconn.Denied {
				return nil, fmt.Errorf("failed to connect to %w: %w", diagnosis, ErrDenied)
			}
			return nil, fmt.Errorf("failed to connect to %w", diagnosis)
		}
		clock.Sleep(cfg.clock, jitter(backoff), ctx.Done())
		expired := ctx.Err() != nil && callerCtx.Err() == nil
		if expired && isSlowAuthentication(err) && cfg.clock.Now().Mono-began < acceptQueueTimeout &&
			anyServerGreets(callerCtx, url) {
			cancel()
			ctx, cancel = clock.WithTimeout(callerCtx, cfg.clock, timeout+cfg.timeout, errCallTimeout)
		}
		if ctx.Err() == nil {
			backoff = min(2*backoff, 10*longestBackoff)
			timeout = min(2*timeout, longestDial)
			continue
		}
		err = fmt.Errorf("failed to connect to %w: %w", diagnoser.Cause(callerCtx, err), ErrNoLeader)
		if callerCtx.Err() != nil {
			err = fmt.Errorf("%w: %w", err, callerCtx.Err())
		}
		return nil, err
	}
}

// isSlowAuthentication reports whether err may be caused by slow authentication.
func isSlowAuthentication(err error) bool { return timedOut(err) || natsconn.IsSlowAuthentication(err) }

func timedOut(err error) bool {
	return errors.Is(err, nats.ErrTimeout) || errors.Is(err, os.ErrDeadlineExceeded)
}

// anyServerGreets reports whether any server in url sends a NATS greeting.
func anyServerGreets(ctx context.Context, url string) bool {
	for s := range strings.SplitSeq(url, ",") {
		if u, err := neturl.Parse(s); err == nil && probeServerName(ctx, u.Host) != "" {
			return true
		}
	}
	return false
}
