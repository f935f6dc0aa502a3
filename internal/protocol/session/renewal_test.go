package session

import (
	"encoding/json"
	"os"
	"testing"
	"time"
)

func TestRenewalSlowsDownOnlyWhileLeaseIsLeft(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		elapsed, left    time.Duration
		backoff, timeout time.Duration
		servers          int
		canStay          bool
	}{
		{elapsed: 200 * ms, left: 7300 * ms, backoff: 0, timeout: 200 * ms, servers: 3, canStay: true},
		{elapsed: 2000 * ms, left: 5500 * ms, backoff: 500 * ms, timeout: 1375 * ms, servers: 3, canStay: true},
		{elapsed: 2000 * ms, left: 5500 * ms, backoff: 500 * ms, timeout: 1375 * ms, servers: 5},
		{elapsed: 4000 * ms, left: 3500 * ms, backoff: 350 * ms, timeout: 875 * ms, servers: 3},
		{elapsed: 7300 * ms, left: 200 * ms, backoff: 20 * ms, timeout: 50 * ms, servers: 3},
		{elapsed: time.Minute, left: time.Hour, backoff: 500 * ms, timeout: 2000 * ms, servers: 3},
	} {
		r := Renewal{TTL: 15 * time.Second, Elapsed: tc.elapsed, Left: tc.left}
		if stay := r.CanStay(time.Second, tc.servers); r.Backoff() != tc.backoff || r.Timeout() != tc.timeout || stay != tc.canStay {
			t.Errorf("%+v: got backoff %v, timeout %v, can stay %v", tc, r.Backoff(), r.Timeout(), stay)
		}
	}
}

func TestOnBeatFollowsTableOfAllClients(t *testing.T) {
	data, err := os.ReadFile("../../../clients/testdata/renew_offset.json")
	if err != nil {
		t.Fatal(err)
	}
	var table struct {
		Cases []struct {
			What                    string
			Interval, Offset, After time.Duration
		}
	}
	if err := json.Unmarshal(data, &table); err != nil || len(table.Cases) == 0 {
		t.Fatalf("decoding the table returned %d cases and error %v, want some cases", len(table.Cases), err)
	}
	const ms, elapsed = time.Millisecond, 50 * time.Millisecond // until the response
	for _, c := range table.Cases {
		if got := elapsed + OnBeat(c.Interval*ms-elapsed, c.Interval*ms, c.Offset*ms-elapsed); got != c.After*ms {
			t.Errorf("%s: OnBeat renews after %v, want %v", c.What, got, c.After*ms)
		}
	}
}
