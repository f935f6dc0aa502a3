package gateway

import (
	"cmp"
	"encoding/json"
	"net"
	"net/http"
	"strconv"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/gateway/hold"
	"github.com/coordd/coordd/internal/protocol/verb"
)

const (
	// maxWait limits how long a request may wait for a lock.
	maxWait = time.Hour
	// resetTimeout is how long to wait after a write for a closed connection to be reset.
	resetTimeout = 50 * time.Millisecond
	// pollHeader declares that the caller repeats a wait. See hold.Spec.Poll.
	pollHeader = "Coordd-Poll"
)

// noWait is the default of the wait parameter.
var noWait = json.RawMessage(`"0s"`)

// held is the response to a POST.
type held struct {
	Name      string `json:"name"`
	Mode      string `json:"mode"`
	Fence     string `json:"fence"`
	Token     string `json:"token"`
	ExpiresIn string `json:"expires_in"`
}

// renewed is the response to a PUT.
type renewed struct {
	Fence       string `json:"fence"`
	ExpiresIn   string `json:"expires_in"`
	RenewOffset string `json:"renew_offset,omitempty"`
}

// isTryLock reports whether the request acquires a lock without waiting.
func (c *call) isTryLock() bool {
	wait := string(c.params["wait"])
	return c.route.verb == verb.LockTake && (wait == "" || wait == string(noWait))
}

// acquireSpec reads the parameters of a POST, or of a DELETE that repeats them.
func (c *call) acquireSpec() (spec hold.Spec, err error) {
	shared := false
	if err := cmp.Or(extract(c.params, "shared", &shared), extract(c.params, "keep_place", &spec.KeepPlace)); err != nil {
		return spec, err
	}
	if _, ok := c.params["wait"]; !ok {
		c.params["wait"] = noWait
	}
	m := new(coorddv1.LockTakeRequest)
	if err := c.params.into(m); err != nil {
		return spec, err
	}
	if values := c.r.Header[pollHeader]; values != nil {
		poll, err := time.ParseDuration(values[0])
		if err != nil || poll < 0 || !spec.KeepPlace {
			return spec, badRequest("%s must be a duration, such as 5s, and requires keep_place", pollHeader)
		}
		spec.Poll = max(poll, time.Nanosecond)
	}
	key, err := c.key()
	switch {
	case err != nil:
		return spec, err
	case spec.KeepPlace && key == nil:
		return spec, badRequest("keep_place requires an %s, which identifies the place in the queue", keyHeader)
	case m.GetWait().AsDuration() < 0:
		return spec, badRequest("wait must not be negative: use a value between 0s (do not wait) and %v", maxWait)
	case m.GetWait().AsDuration() > maxWait:
		return spec, badRequest("wait must be at most %v: retry the request to wait longer", maxWait)
	case shared && m.GetLimit() > 0:
		return spec, badRequest("shared and limit are mutually exclusive")
	case shared:
		m.Mode = coorddv1.Mode_SHARED
	case m.GetLimit() > 0:
		m.Mode = coorddv1.Mode_SEMAPHORE
	default:
		m.Mode = coorddv1.Mode_EXCLUSIVE
	}
	if key != nil {
		spec.Key = key
	}
	spec.Take = m
	spec.Owner = c.login.User
	if spec.Owner == "" {
		spec.Owner, _, _ = net.SplitHostPort(c.r.RemoteAddr)
	}
	return spec, nil
}

// acquireHold handles POST: it acquires a lock, waiting if requested.
func acquireHold(c *call) error {
	spec, err := c.acquireSpec()
	if err != nil {
		return err
	}
	return c.run(spec, func(r *hold.Result) error {
		return c.respondGrant(c.encodeHeld(spec.Take.GetMode(), r))
	})
}

// encodeHeld returns the JSON of a held response, normally without allocating.
func (c *call) encodeHeld(mode coorddv1.Mode, r *hold.Result) []byte {
	b := appendString(append(c.buffer[:0], `{"name":`...), []byte(c.name()))
	b = append(append(b, `,"mode":"`...), mode.String()...)
	b = strconv.AppendUint(append(b, `","fence":"`...), r.Fence, 10)
	b = c.appendToken(append(b, `","token":"`...), r.Token)
	b = appendMillis(append(b, `","expires_in":"`...), r.ExpiresIn)
	return append(b, `"}`...)
}

// respondState responds without a hold, normally without allocating.
func (c *call) respondState(status int, state string) {
	b := appendString(append(c.buffer[:0], `{"name":`...), []byte(c.name()))
	c.wrote = true
	writeJSON(c.w, status, append(append(append(b, `,"state":"`...), state...), `"}`...))
}

func (c *call) respondReleased(*hold.Result) error {
	c.respondState(http.StatusOK, "RELEASED")
	return nil
}

// renewHold handles PUT: it renews a lock.
func renewHold(c *call) error {
	t, err := c.readToken()
	if err != nil {
		return err
	}
	spec := hold.Spec{Op: hold.Renew, Token: t}
	if c.params["value"] != nil {
		spec.Proclaim = new(coorddv1.ElectionProclaimRequest)
		if err := c.params.into(spec.Proclaim); err != nil {
			return err
		}
	}
	return c.run(spec, func(r *hold.Result) error {
		body := renewed{Fence: fenceOf(r), ExpiresIn: expiresIn(r)}
		if r.RenewOffset > 0 {
			body.RenewOffset = string(appendMillis(nil, r.RenewOffset))
		}
		return c.respond(&body)
	})
}

// releaseHold handles DELETE: it releases a lock.
func releaseHold(c *call) error { return c.release(c.acquireSpec) }

// release releases the lock identified by a token. Without a token, it cancels the POST that had
// the same Idempotency-Key and parameters; post reads those parameters.
func (c *call) release(post func() (hold.Spec, error)) error {
	var spec hold.Spec
	key, err := c.key()
	switch {
	case err != nil:
	case key == nil || c.r.Header.Get(tokenHeader) != "":
		spec.Token, err = c.readToken()
	default:
		spec, err = post()
	}
	if err != nil {
		return err
	}
	spec.Op = hold.Release
	spec.ForgetNonce = c.releasedNonce()
	return c.run(spec, c.respondReleased)
}

func fenceOf(r *hold.Result) string { return strconv.FormatUint(r.Fence, 10) }

func expiresIn(r *hold.Result) string { return string(appendMillis(make([]byte, 0, 32), r.ExpiresIn)) }

// appendMillis formats a duration, which must not be negative, as seconds with three decimals.
func appendMillis(text []byte, d time.Duration) []byte {
	ms := d.Milliseconds()
	text = strconv.AppendInt(text, ms/1000, 10)
	return append(text, '.', '0'+byte(ms/100%10), '0'+byte(ms/10%10), '0'+byte(ms%10), 's')
}

// respond writes v, which is not a protocol message, as a JSON response.
func (c *call) respond(v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	c.respondJSON(body)
	return nil
}

func (c *call) respondJSON(body []byte) {
	c.wrote = true
	writeJSON(c.w, http.StatusOK, body)
}

// respondGrant is like respondJSON, but fails if the token definitely did not reach the caller.
// After EOF, the connection may be closed or half-closed, and only a write can detect which.
// Writing the header to a closed connection triggers a reset, so writing the body fails.
func (c *call) respondGrant(body []byte) error {
	if c.r.Context().Err() == nil {
		c.respondJSON(body)
		return nil
	}
	if c.operation != nil { // the caller may still read, and then learns that the outcome is unknown
		return c.r.Context().Err()
	}
	c.wrote = true
	c.w.Header().Set("Content-Type", "application/json")
	c.w.Header().Set("Content-Length", strconv.Itoa(len(body)+1))
	flush := http.NewResponseController(c.w).Flush
	if flush() == nil {
		time.Sleep(resetTimeout)
		if _, err := c.w.Write(append(body, '\n')); err == nil && flush() == nil {
			return nil
		}
	}
	return c.r.Context().Err()
}
