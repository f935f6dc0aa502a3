package fence

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// HTTP headers that carry fencing tokens.
const (
	// Header is the request header for the fence, in decimal.
	Header = "Coordd-Fence"
	// HeaderMode is the request header for the mode: "exclusive" (the default) or "shared".
	HeaderMode = "Coordd-Fence-Mode"
	// HeaderSeen is the response header for the newer fence that caused a rejection.
	HeaderSeen = "Coordd-Fence-Seen"
)

// readAhead is how much of a request body is read before entering the gate. A sender that stalls
// within this prefix does not block other requests.
const readAhead = 1 << 20

var errNoHeader = fmt.Errorf("header %s is required: %w", Header, ErrNoFence)

type holdKey struct{}

// NewContext returns a context that carries h. [Transport] adds the fence of h to requests made
// with that context.
func NewContext(ctx context.Context, h Hold) context.Context {
	return context.WithValue(ctx, holdKey{}, h)
}

// FromContext returns the hold stored in ctx by [NewContext] or [Middleware], or nil.
func FromContext(ctx context.Context) Hold {
	h, _ := ctx.Value(holdKey{}).(Hold)
	return h
}

// FromRequest parses the hold in a request's headers. Pass its errors to [Refuse].
func FromRequest(r *http.Request) (Hold, error) {
	if len(r.Header.Values(Header)) == 0 {
		return nil, errNoHeader
	}
	// Join the values so that a duplicate header is malformed whether or not a proxy has merged it.
	text := strings.Join(r.Header.Values(Header), ",")
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return nil, fmt.Errorf("%s: %.40q: %w", Header, text, ErrNoFence)
	}
	if err := Validate(Exclusive(n)); err != nil {
		return nil, fmt.Errorf("%s: %w", Header, err)
	}
	mode := strings.Join(r.Header.Values(HeaderMode), ",")
	switch Mode(strings.ToUpper(mode)) {
	case "", ModeExclusive:
		return Exclusive(n), nil
	case ModeShared:
		return Shared(n), nil
	}
	return nil, fmt.Errorf("%s: %.40q: %w", HeaderMode, mode, ErrNoGate)
}

// Refuse writes an error response if err is a fencing error, and reports whether it did. The status
// is 412 for a stale fence, 428 for a missing fence and 400 for a malformed one.
func Refuse(w http.ResponseWriter, err error) bool {
	var stale *StaleError
	switch {
	case errors.As(err, &stale):
		w.Header().Set(HeaderSeen, strconv.FormatUint(stale.Seen, 10))
		http.Error(w, stale.Error(), http.StatusPreconditionFailed)
	case errors.Is(err, errNoHeader):
		http.Error(w, err.Error(), http.StatusPreconditionRequired)
	case errors.Is(err, ErrNoFence), errors.Is(err, ErrNoGate):
		http.Error(w, err.Error(), http.StatusBadRequest)
	default:
		return false
	}
	return true
}

// Middleware returns a handler that runs next behind g. It is the single-resource form of the
// [Middleware] function.
func (g *Gate) Middleware(next http.Handler) http.Handler {
	return Middleware(func(*http.Request) *Gate { return g })(next)
}

// Middleware returns middleware that runs every request, regardless of its method, inside [Gate.Do]
// on the gate returned by gateOf. It responds with 404 if gateOf returns nil, and with [Refuse] if
// the fence is rejected. The middleware trusts the headers, so authenticate requests first.
//
// The first MiB of the body is read before entering the gate. A client that stalls later in its
// body, or does not read a large response, holds the gate until the server's ReadTimeout or
// WriteTimeout expires. Set both.
func Middleware(gateOf func(*http.Request) *Gate) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			h, err := FromRequest(r)
			if Refuse(w, err) {
				return
			}
			g := gateOf(r)
			if g == nil {
				http.NotFound(w, r)
				return
			}
			r = r.WithContext(NewContext(r.Context(), h))
			if !awaitBody(w, r) {
				return
			}
			Refuse(w, g.Do(h, func() error {
				next.ServeHTTP(w, r)
				return nil
			}))
		})
	}
}

// awaitBody buffers the start of r's body. On failure it writes an error response and returns
// false.
func awaitBody(w http.ResponseWriter, r *http.Request) bool {
	if r.Body == nil || r.Body == http.NoBody {
		return true
	}
	head, err := io.ReadAll(io.LimitReader(r.Body, readAhead))
	if err != nil {
		status := http.StatusBadRequest
		if errors.As(err, new(*http.MaxBytesError)) {
			status = http.StatusRequestEntityTooLarge
		}
		http.Error(w, "failed to read request body: "+err.Error(), status)
		return false
	}
	r.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(head), r.Body), r.Body}
	return true
}

// Transport is an http.RoundTripper that adds a fencing token to each request. It fails a request
// without sending it if the request has no hold or [Validate] rejects the hold.
type Transport struct {
	Hold Hold              // if nil, the hold in the request's context is used; see NewContext
	Base http.RoundTripper // if nil, http.DefaultTransport is used
}

// RoundTrip sends a copy of r with the fence headers set. A rejected fence results in a normal
// response, not an error; detect it with [CheckResponse].
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	h := t.Hold
	if h == nil {
		h = FromContext(r.Context())
	}
	if err := Validate(h); err != nil {
		if r.Body != nil {
			r.Body.Close()
		}
		return nil, err
	}
	r = r.Clone(r.Context())
	if r.Header == nil {
		r.Header = http.Header{}
	}
	r.Header.Set(Header, strconv.FormatUint(h.Fence(), 10))
	r.Header.Set(HeaderMode, strings.ToLower(string(h.Mode())))
	return cmp.Or(t.Base, http.DefaultTransport).RoundTrip(r)
}

// CheckResponse returns a *[StaleError] if resp rejects a stale fence, and nil otherwise.
func CheckResponse(resp *http.Response) error {
	seen, err := strconv.ParseUint(resp.Header.Get(HeaderSeen), 10, 64)
	if resp.StatusCode != http.StatusPreconditionFailed || err != nil {
		return nil
	}
	stale := &StaleError{Seen: seen}
	if resp.Request != nil {
		if h, err := FromRequest(resp.Request); err == nil {
			stale.Fence = h.Fence()
			stale.Mode = h.Mode()
		}
	}
	return stale
}
