package policy

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/session"
)

// renewFor runs sessions against a batcher in steps of a millisecond, and returns the sizes of the
// entries of the last 30 seconds. The first followers sessions follow renew_offset.
func renewFor(t *testing.T, sessions, followers int) (entries []int) {
	const ms, interval, end = time.Millisecond, 5 * time.Second, 60 * time.Second
	bounds := Bounds{Commands: 1 << 20, Bytes: 1 << 30, Entries: 16, KeepaliveWindow: 100 * ms}
	random := rand.New(rand.NewPCG(1, 2))
	due := map[time.Duration][]int{}
	for id := range sessions {
		at := (interval * time.Duration(id) / time.Duration(sessions)).Truncate(ms)
		due[at] = append(due[at], id)
	}
	var (
		batcher Batcher[one]
		beat    Beat
	)
	arrived := make([]time.Duration, sessions)
	for now := time.Duration(0); now < end; now += ms {
		for _, id := range due[now] {
			arrived[id] = now
			batcher.Put(one{id: id, commands: 1}, true)
			batcher.Gather(now)
			next := now + interval
			if offset := beat.Invite(now, 1); offset != 0 && id < followers {
				next = now + session.OnBeat(interval, interval, offset)
			}
			next += time.Duration(random.IntN(20)) * ms // timers fire late
			due[next] = append(due[next], id)
		}
		calls, _ := batcher.Next(now, bounds)
		if calls == nil {
			continue
		}
		batcher.Finished()
		if waited := now - arrived[calls[0].id]; waited > bounds.KeepaliveWindow {
			t.Fatalf("a keepalive waited %v for its entry, want at most %v", waited, bounds.KeepaliveWindow)
		}
		if now >= end/2 {
			entries = append(entries, len(calls))
		}
	}
	return entries
}

func TestBeatJoinsKeepalivesInOneEntryPerSecond(t *testing.T) {
	t.Parallel()
	for _, sessions := range []int{10, 100, 1000} {
		if got := len(renewFor(t, sessions, sessions)); got > 30 {
			t.Errorf("%d sessions caused %d entries in 30 s, want at most 30", sessions, got)
		}
	}
}

func TestBeatDelaysNoKeepaliveBeyondWindow(t *testing.T) {
	t.Parallel()
	for _, followers := range []int{0, 50} {
		if got := len(renewFor(t, 100, followers)); got > 300 {
			t.Errorf("100 sessions, of which %d follow the beat, caused %d entries in 30 s, want at most 300", followers, got)
		}
	}
}

func TestBeatCausesNoLargeBurst(t *testing.T) {
	t.Parallel()
	const sessions, perWindow = 20_000, 20_000 / 50
	// The sessions that have just left the beat are still close to it.
	for _, size := range renewFor(t, sessions, sessions) {
		if most := perWindow + 2*beatKeepalives; size > most {
			t.Fatalf("an entry has %d of %d sessions, want at most %d", size, sessions, most)
		}
	}
}
