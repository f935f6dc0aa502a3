package natsconn

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
)

// Dial connects to a server in a comma-separated list. Dial retries a rejected login once, because
// a server that reloads its options rejects every login in flight.
func Dial(ctx context.Context, urls string, options []nats.Option) (*nats.Conn, error) {
	nc, first := dialOnce(ctx, urls, options)
	if !errors.Is(first, nats.ErrAuthorization) {
		return nc, first
	}
	nc, err := dialOnce(ctx, urls, options)
	if err != nil && ctx.Err() != nil {
		return nil, first
	}
	return nc, err
}

// dialOnce tries each server once. nats.Connect does not accept a context, so it runs in a separate
// goroutine.
func dialOnce(ctx context.Context, urls string, options []nats.Option) (*nats.Conn, error) {
	type result struct {
		nc  *nats.Conn
		err error
	}
	got := make(chan result, 1)
	go func() {
		nc, err := nats.Connect(urls, options...)
		got <- result{nc, err}
	}()
	select {
	case r := <-got:
		return r.nc, r.err
	case <-ctx.Done():
		go func() {
			if r := <-got; r.err == nil {
				r.nc.Close()
			}
		}()
		return nil, nats.ErrTimeout
	}
}

const (
	// probeTimeout is the timeout for a diagnostic probe.
	probeTimeout = 500 * time.Millisecond
	// probeInterval is the minimum interval between probes. A probe costs a server as much as a
	// connection attempt.
	probeInterval = time.Second
	// busyInterval replaces probeInterval for an overloaded server.
	busyInterval = 20 * time.Second
)

// Diagnoser explains failed connection attempts, and decides whether a retry can succeed.
type Diagnoser struct {
	URLs    []string
	Options []nats.Option
	next    time.Time  // earliest time of the next probe
	seen    *DialError // result of the last probe
}

// PermanentCause returns the cause if the failure is permanent, or nil if a retry may succeed.
func (d *Diagnoser) PermanentCause(ctx context.Context, err error) *DialError {
	kind := kindOf(err)
	if len(d.URLs) == 1 && kind.permanent() {
		return &DialError{[]Fault{{d.URLs[0], kind, err}}}
	}
	// With several servers, err may describe only the last one, so probe them all. After a timeout,
	// read only the greeting, to avoid adding load to a slow server.
	hidden := len(d.URLs) > 1 && (kind == Absent || kind.permanent())
	if !hidden && kind != Silent || time.Now().Before(d.next) || ctx.Err() != nil {
		return nil
	}
	if hidden {
		d.seen = probe(ctx, d.URLs, d.Options)
		d.seen.keepRejection(err)
	} else {
		d.seen = diagnoseAll(ctx, d.URLs, err)
	}
	d.next = time.Now().Add(probeInterval)
	// The server is an overloaded NATS server, so probe it less often.
	if d.seen != nil && d.seen.Kind() == Busy {
		d.next = time.Now().Add(busyInterval)
	}
	if d.seen == nil || !d.seen.permanent() {
		return nil
	}
	return d.seen
}

// keepRejection replaces the timeouts of an inconclusive probe with err, if err rejects the login or
// the server's CA. A handshake on a slow link or a busy host takes longer than probeTimeout.
func (e *DialError) keepRejection(err error) {
	kind := kindOf(err)
	if e == nil || e.permanent() || kind != Denied && kind != Untrusted {
		return
	}
	for i, f := range e.Faults {
		if f.Kind == Busy || f.Kind == Silent {
			e.Faults[i] = Fault{f.URL, kind, err}
		}
	}
}

// Cause returns the cause of the last failure, once the caller stops retrying. It does not probe if
// ctx is canceled.
func (d *Diagnoser) Cause(ctx context.Context, err error) *DialError {
	kind := kindOf(err)
	var e *DialError
	switch {
	case ctx.Err() != nil, time.Now().Before(d.next.Add(probeInterval)): // the last probe is recent
		e = d.seen
	case len(d.URLs) > 1:
		e = probe(ctx, d.URLs, d.Options)
	case kind == Silent:
		e = diagnoseAll(ctx, d.URLs, err)
	}
	if e != nil {
		return e
	}
	return forEachServer(d.URLs, func(string) error { return err }, func(url string, err error) Fault {
		return Fault{url, kind, err}
	})
}

// probe connects to all servers concurrently and returns their faults, or nil if any server is
// usable.
func probe(ctx context.Context, urls []string, options []nats.Option) *DialError {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	quiet := append(append([]nats.Option{}, options...), nats.Timeout(probeTimeout), nats.NoReconnect(),
		nats.RetryOnFailedConnect(false),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), nats.ClosedHandler(nil),
		nats.DisconnectErrHandler(nil), nats.ConnectHandler(nil))
	return forEachServer(urls, func(url string) error {
		nc, err := dialOnce(ctx, url, quiet)
		if err == nil {
			nc.Close()
		}
		return err
	}, func(url string, err error) Fault { return diagnose(ctx, url, err) })
}

// diagnoseAll reads the greeting of each server after a connection attempt timed out.
func diagnoseAll(ctx context.Context, urls []string, err error) *DialError {
	return forEachServer(urls, func(string) error { return err }, func(url string, err error) Fault {
		return diagnose(ctx, url, err)
	})
}

// forEachServer tries all servers concurrently. It returns their faults, most severe first, or nil
// if any attempt succeeds.
func forEachServer(
	urls []string, attempt func(url string) error, explain func(url string, err error) Fault,
) *DialError {
	faults := make(chan Fault, len(urls))
	for _, url := range urls {
		go func() {
			if err := attempt(url); err != nil {
				faults <- explain(url, err)
				return
			}
			faults <- Fault{URL: url}
		}()
	}
	found := make(map[string]Fault)
	for range urls {
		f := <-faults
		if f.Err == nil {
			return nil
		}
		found[f.URL] = f
	}
	return newDialError(urls, found)
}

// errNotNATS reports a server that uses another protocol.
var errNotNATS = errors.New("not a NATS server")
