package client

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// handClock is a clock that the test sets manually.
type handClock struct {
	clock.Clock
	now instant
}

func (h *handClock) Now() instant { return h.now }

func (h *handClock) pass(d time.Duration) { h.now.Mono += d; h.now.Wall += d }

func newLease(h *handClock, ttl time.Duration) *lease {
	l := &lease{clock: h, drift: 0.01}
	l.known.Store(&session.Lease{})
	l.renew(h.now, 1000, 1000+int64(ttl))
	return l
}

func TestSessionLeaseCountsFromSend(t *testing.T) {
	t.Parallel()
	h := &handClock{now: instant{Mono: time.Hour, Wall: time.Hour}}
	l := newLease(h, 10*time.Second)
	if got, want := l.remaining(), 9850*time.Millisecond; got != want { // 10 s × 0.99 − 50 ms
		t.Errorf("remaining %v, want %v", got, want)
	}
	sent := h.now
	h.pass(4 * time.Second) // slow response
	if !l.renew(sent, 5000, 5000+int64(10*time.Second)) || l.remaining() != 5850*time.Millisecond {
		t.Errorf("remaining %v after the response to a 4s-old request", l.remaining())
	}
	sent = h.now
	if !l.renew(sent, 0, int64(10*time.Second)) || l.remaining() != 9850*time.Millisecond {
		t.Errorf("remaining %v after a fresh response", l.remaining())
	}
	// A late response to an earlier request does not shorten the lease.
	if !l.renew(instant{Mono: sent.Mono - 3*time.Second, Wall: sent.Wall - 3*time.Second}, 0, int64(10*time.Second)) || l.remaining() != 9850*time.Millisecond {
		t.Errorf("remaining %v after a late response", l.remaining())
	}
}

func TestSessionLeaseLossIsFinal(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(*handClock){
		"time passed":                    func(h *handClock) { h.pass(9850 * time.Millisecond) },
		"suspended past the end":         func(h *handClock) { h.now.Wall += time.Hour },
		"suspended for half of the TTL":  func(h *handClock) { h.pass(5 * time.Second); h.now.Wall += 5 * time.Second },
		"not checked until after expiry": func(h *handClock) { h.pass(time.Hour) },
	} {
		h := &handClock{}
		l := newLease(h, 10*time.Second)
		before := h.now
		harm(h)
		if l.remaining() != 0 || !errors.Is(l.reason(), ErrSessionExpired) {
			t.Errorf("%s: remaining %v, reason %v", name, l.remaining(), l.reason())
		}
		h.now = before // even if the clocks go back
		if l.remaining() != 0 {
			t.Errorf("%s: a clock step revived the lease", name)
		}
		if l.renew(h.now, 0, int64(time.Hour)) || l.remaining() != 0 {
			t.Errorf("%s: a renewal revived the lease", name)
		}
	}
	// A renewal that arrives after expiry does not revive the lease, even if the expiry was never
	// observed.
	h := &handClock{}
	l := newLease(h, 10*time.Second)
	sent := h.now
	h.pass(10 * time.Second)
	if l.renew(sent, 0, int64(time.Hour)) {
		t.Error("the lease was renewed after expiry")
	}
}

// Timers fire late after a pause, so every use of a session checks the clock.
func TestSessionUseChecksClock(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, h := silent(t)
		s.closing = true // skip session.close: the client has no connection
		if s.Err() != nil || s.Remaining() <= 0 {
			t.Fatalf("a fresh session: %v", s.Err())
		}
		h.pass(time.Hour) // no timer is running
		if s.Remaining() != 0 || !errors.Is(s.Err(), ErrSessionExpired) {
			t.Errorf("after an hour: %v more, %v", s.Remaining(), s.Err())
		}
	})
}

// A retried request may get several responses.
func TestRequestUsesOnlyFirstResponse(t *testing.T) {
	t.Parallel()
	c, err := newCall(verb.IDAlloc, "x", &coorddv1.SequenceAllocRequest{})
	if err != nil {
		t.Fatal(err)
	}
	taken := 0
	c.onDone = func() { taken++ }
	c.finish([]byte("first"), nil)
	c.finish([]byte("second"), ErrTimeout)
	if taken != 1 || string(c.reply) != "first" || c.err != nil {
		t.Errorf("completed %d times, last with %q, %v", taken, c.reply, c.err)
	}
}

// Each code matches exactly the sentinel error that the code table assigns to it.
func TestErrorCodesMapToErrors(t *testing.T) {
	t.Parallel()
	for _, info := range coorddv1.Codes() {
		err := errorOf(coorddv1.NewError(info.Code, ""), "n")
		for name, sentinel := range sentinels {
			if got, want := errors.Is(err, sentinel), name == info.GoName; got != want {
				t.Errorf("%s: errors.Is(%s) is %v", info.Code, name, got)
			}
		}
		if strings.HasPrefix(info.GoName, "Err") && sentinels[info.GoName] == nil {
			t.Errorf("%s: missing %s", info.Code, info.GoName)
		}
		var e *Error
		if !errors.As(err, &e) || e.Code != info.Code || e.Number != int(info.Number) || e.Retryable != info.Retryable {
			t.Errorf("%s: %+v", info.Code, e)
		}
	}
}

func TestTokenRoundTripAndSecrecy(t *testing.T) {
	t.Parallel()
	in := Token{Namespace: "billing", Cluster: "c-1", Session: 42, Secret: []byte("very secret bytes")}
	text, err := in.MarshalText()
	if err != nil {
		t.Fatal(err)
	}
	var out Token
	if err := out.UnmarshalText(text); err != nil || out.Session != 42 || string(out.Secret) != string(in.Secret) || out.Cluster != in.Cluster || out.Namespace != in.Namespace {
		t.Errorf("%v: %+v", err, out)
	}
	if s := in.String() + in.GoString(); strings.Contains(s, "secret bytes") || strings.Contains(s, base64.RawURLEncoding.EncodeToString(in.Secret)) {
		t.Errorf("a printed token shows its secret: %s", s)
	}
	for _, bad := range []string{"", "coordd1.a.1.x", "coordd2.a.1.eA.eA", "coordd1.a.x.eA.eA", "coordd1.a.1.!.eA", "coordd1.a b.1.eA.eA"} {
		if err := out.UnmarshalText([]byte(bad)); !errors.Is(err, errToken) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

func TestLeaseChecksAllocateNothing(t *testing.T) {
	h := &handClock{}
	l := newLease(h, 10*time.Second)
	if n := testing.AllocsPerRun(1000, func() { l.remaining() }); n != 0 {
		t.Errorf("got %v allocations per lease check, want 0", n)
	}
}
