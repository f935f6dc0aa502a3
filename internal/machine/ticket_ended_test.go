package machine

import (
	"cmp"
	"slices"
	"testing"
	"time"
)

// forgetByScan is the definition of forgetEnded.
func forgetByScan(s *session, ended []endedTicket) (kept []endedTicket) {
	for i, e := range ended {
		excess := i < len(ended)-MaxEndedTickets
		seen := e.bySeq != 0 && s.stale(e.bySeq) || e.byEvent != 0 && e.byEvent <= s.eventsSeen
		if !s.stale(e.seq) || !excess && !seen {
			kept = append(kept, e)
		}
	}
	return kept
}

func TestForgetEndedMatchesScan(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		pick := randomPick(seed)
		r := newRig(t)
		s, _ := r.m.sessions.Get(r.open("a", time.Hour).id)
		var want []endedTicket
		longest := 0
		for step := range 2500 {
			// In the middle of a run, the client sees no events.
			if step < 300 || step > 2200 {
				s.eventsSeen += uint64(pick(1 + int(s.eventSeq-s.eventsSeen)/20))
			}
			s.highest += 4
			s.guests += 2
			s.eventSeq++
			s.floor += uint64(pick(8)) * (seed % 2) // with an even seed, only guest seqs become stale
			e := endedTicket{seq: s.highest - uint64(pick(4)), byEvent: s.eventSeq}
			if pick(2) == 0 {
				e.seq = GuestSeq + s.guests
			}
			if pick(4) == 0 {
				e.byEvent = 0
				e.bySeq = e.seq + uint64(pick(300))
				s.guests += uint64(pick(2))
				if e.seq > GuestSeq {
					e.bySeq = GuestSeq + s.guests
				}
			}
			s.addEnded(e)
			r.m.forgetEnded(s)

			at, _ := slices.BinarySearchFunc(want, e, func(a, b endedTicket) int { return cmp.Compare(a.seq, b.seq) })
			want = forgetByScan(s, slices.Insert(want, at, e))
			if got := s.ended.all(); !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d: forgetEnded kept %d tickets that differ from the %d of a scan",
					seed, step, len(got), len(want))
			}
			longest = max(longest, len(want))
		}
		if longest < MaxEndedTickets {
			t.Errorf("seed %d kept at most %d tickets, want %d", seed, longest, MaxEndedTickets)
		}
	}
}
