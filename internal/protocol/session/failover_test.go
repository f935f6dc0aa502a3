package session

import (
	"slices"
	"testing"
	"time"
)

func noJitter(d time.Duration) time.Duration { return d }

// stay returns how long failures last before the client leaves its server.
func stay(f *Failover, s FailoverInput) time.Duration {
	f.Connected(0)
	f.Failed(0, s.Servers, noJitter)
	late, _ := f.ShouldLeave(time.Hour, time.Second, s)
	return time.Hour - late
}

func TestFailoverTimeoutGrowsPerPass(t *testing.T) {
	for moves, want := range map[int]time.Duration{0: time.Second, 2: time.Second, 3: 16 * time.Second, 5: 16 * time.Second, 6: time.Minute, 1000: time.Minute} {
		f := Failover{switches: moves}
		if got := stay(&f, FailoverInput{Servers: 3}); got != want {
			t.Errorf("after %d moves between three servers, the client stays for %v, want %v", moves, got, want)
		}
		f.Responded(0, time.Millisecond)
		if got := stay(&f, FailoverInput{Servers: 3}); got != time.Second {
			t.Errorf("after %d moves and a response, the client stays for %v, want 1s", moves, got)
		}
	}
}

func TestFailoverLimitsWaitToShareOfLease(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		left, latency, want time.Duration
		crowd               bool
	}{
		"no lease":         {want: time.Minute},
		"long lease":       {left: time.Hour, want: time.Minute},
		"short lease":      {left: 3000 * ms, want: 750 * ms},
		"end of the lease": {left: 100 * ms, want: 500 * ms},
		"slow responses":   {left: 100 * ms, latency: 400 * ms, want: 800 * ms},
		"one stall":        {left: 100 * ms, latency: 3000 * ms, want: 1000 * ms},
		"failing crowd":    {left: 100 * ms, crowd: true, want: 1000 * ms},
	} {
		f := Failover{latency: tc.latency}
		s := FailoverInput{Servers: 3, Crowd: tc.crowd, Renewal: Renewal{Left: tc.left}}
		if got := f.Limit(time.Minute, s); got != tc.want {
			t.Errorf("%s: Limit(1m) = %v, want %v", name, got, tc.want)
		}
	}
}

func TestFailoverNeedsFailureAndAnotherServer(t *testing.T) {
	var f Failover
	if _, leave := f.ShouldLeave(time.Hour, time.Second, FailoverInput{Servers: 3}); leave {
		t.Error("ShouldLeave = true without a failure, want false")
	}
	f.Failed(0, 1, noJitter)
	if _, leave := f.ShouldLeave(time.Hour, time.Second, FailoverInput{Servers: 1}); leave {
		t.Error("ShouldLeave = true with one server, want false")
	}
}

// An isolated server advertises only itself, so discovered servers disappear and return.
func TestReconnectTriesLeastRecentServer(t *testing.T) {
	var r Reconnect
	r.Connected("a")
	var got []string
	for _, servers := range [][]string{{"a", "b", "c"}, {"a", "b", "c"}, {"c", "b"}, {"c", "b", "a"}, {"a", "b", "c", "d"}} {
		server := servers[r.Next(servers, 0)]
		r.Connected(server)
		got = append(got, server)
	}
	if want := []string{"b", "c", "b", "a", "d"}; !slices.Equal(got, want) {
		t.Errorf("Next selected %v, want %v", got, want)
	}
}

func TestReconnectTimeoutGrowsOnlyAfterTimeouts(t *testing.T) {
	var r Reconnect
	var now, timeout time.Duration
	dial := func(previousTook, want time.Duration) {
		t.Helper()
		now += previousTook
		timeout = r.Dial("a", now, time.Second, new(Failover), FailoverInput{Servers: 3})
		if timeout != want {
			t.Fatalf("Dial at %v returned the timeout %v, want %v", now, timeout, want)
		}
	}
	for range 5 {
		dial(time.Millisecond, time.Second)
	}
	for _, want := range []time.Duration{1, 2, 2, 4, 4, 4, 4} {
		dial(timeout, want*time.Second)
	}
	r.Connected("a")
	dial(time.Hour, time.Second)
}

// If every handshake is slow, short timeouts would keep the client disconnected.
func TestReconnectLimitsTimeoutOnlyForMinority(t *testing.T) {
	var r Reconnect
	var now time.Duration
	var got []time.Duration
	for range 4 {
		timeout := r.Dial("a", now, time.Second, new(Failover), FailoverInput{Servers: 5, Renewal: Renewal{Left: 3 * time.Second}})
		now += timeout
		got = append(got, timeout)
	}
	if want := []time.Duration{minServerTime, minServerTime, 2 * time.Second, 2 * time.Second}; !slices.Equal(got, want) {
		t.Errorf("Dial returned the timeouts %v, want %v", got, want)
	}
}

func TestReconnectReturnsToSingleURLIfDiscoveredServersAreSilent(t *testing.T) {
	r := Reconnect{Single: "balancer"}
	r.Connected(r.Single)
	servers := []string{"balancer", "a", "b"}
	var now time.Duration
	var got []string
	for range 6 {
		for server := ""; server != r.Single; {
			server = servers[r.Next(servers, now)]
			got = append(got, server)
			now += r.Dial(server, now, time.Second, new(Failover), FailoverInput{Servers: len(servers)})
		}
		r.Connected(r.Single)
	}
	want := []string{"a", "balancer", "b", "balancer", "balancer", "balancer", "balancer", "a", "balancer"}
	if !slices.Equal(got, want) {
		t.Errorf("six reconnects dialed %v, want %v", got, want)
	}
}
