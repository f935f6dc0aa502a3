package session

import coorddv1 "github.com/coordd/coordd/api/coordd/v1"

// Resumed returns the state of a resumed session: one hold per acquisition, because each is
// released separately, and the queued tickets. The caller must cancel these tickets. No goroutine
// waits for them, so a grant would create an orphaned hold.
func Resumed(rep *coorddv1.SessionReply) (holds []*coorddv1.Hold, waits []Ticket) {
	for _, h := range rep.GetHolds() {
		entries := uint64(1)
		// For a semaphore, the count is the number of permits.
		if h.GetMode() != coorddv1.Mode_SEMAPHORE {
			entries = max(1, h.GetCount())
		}
		for range entries {
			holds = append(holds, h)
		}
	}
	for _, w := range rep.GetWaits() {
		if w.GetState() == coorddv1.Wait_QUEUED {
			waits = append(waits, Ticket{
				Request:   &Request{Name: w.GetName(), Names: w.GetNames()},
				Seq:       w.GetSeq(),
				State:     Queued,
				Withdrawn: true,
			})
		}
	}
	return holds, waits
}
