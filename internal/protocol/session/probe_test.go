package session

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// steadyFailover returns the state of a connection whose responses take the given time.
func steadyFailover(latency time.Duration) *Failover {
	f := new(Failover)
	for range steadyResponses {
		f.Responded(0, latency)
	}
	return f
}

// probeTrace holds the ages, in milliseconds, at which a request acted.
type probeTrace struct{ Pings, Attempts []int64 }

// traceRequest runs a request that gets its first response after the given silence.
func traceRequest(f *Failover, began, silence time.Duration) (trace probeTrace) {
	p := f.NewProbe()
	retry := NewRetry(0)
	now := began
	action := ResendEarly // the first attempt
	var wait time.Duration
	for {
		age := (now - began).Milliseconds()
		switch action {
		case PingServer:
			trace.Pings = append(trace.Pings, age)
		case AttemptTimedOut:
			retry.TimedOut()
			fallthrough
		case ResendEarly:
			trace.Attempts = append(trace.Attempts, age)
			wait = p.Sent(now, retry.Wait)
		}
		now += wait
		if now >= began+silence {
			break
		}
		action, wait = p.Expired(f, now)
	}
	for range steadyResponses {
		f.Responded(began+silence-time.Millisecond, began+silence)
	}
	return trace
}

var (
	probed   = probeTrace{Pings: []int64{100}, Attempts: []int64{0, 250, 290, 330, 370, 410, 450, 625}}
	unprobed = probeTrace{Attempts: []int64{0, 250, 625}}
)

func TestProbeIsRationed(t *testing.T) {
	t.Parallel()
	f := steadyFailover(time.Millisecond)
	for _, stall := range []struct {
		name           string
		began, silence time.Duration
		want           probeTrace
	}{
		{"short stall", time.Second, 240 * time.Millisecond, probeTrace{Pings: []int64{100}, Attempts: []int64{0}}},
		{"first long stall", 2 * time.Second, time.Second, probed},
		{"second long stall", 4 * time.Second, time.Second, unprobed},
		{"long stall after the spacing", 2*time.Second + probeSpacing, time.Second, probed},
	} {
		if diff := cmp.Diff(stall.want, traceRequest(f, stall.began, stall.silence)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", stall.name, diff)
		}
	}
}

func TestProbeNeedsSteadyConnection(t *testing.T) {
	t.Parallel()
	moved := steadyFailover(time.Millisecond)
	moved.Leave(time.Second)
	young := new(Failover)
	young.Responded(0, time.Millisecond)
	for name, f := range map[string]*Failover{"distant": steadyFailover(steadyLatency), "moved": moved, "new": young} {
		if diff := cmp.Diff(unprobed, traceRequest(f, time.Second, time.Second)); diff != "" {
			t.Errorf("request on a %s connection (-want +got):\n%s", name, diff)
		}
	}
}

func TestProbeNeedsSilence(t *testing.T) {
	t.Parallel()
	f := steadyFailover(time.Millisecond)
	p := f.NewProbe()
	now := time.Second + p.Sent(time.Second, FirstTimeout)
	f.Responded(now-2*time.Millisecond, now-time.Millisecond)
	if action, wait := p.Expired(f, now); action != KeepWaiting || wait != ProbeTimeout {
		t.Errorf("Expired after another request's response = %d, %v; want KeepWaiting, %v", action, wait, ProbeTimeout)
	}
}
