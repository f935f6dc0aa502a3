package client

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

func TestIdleHoldersAndWaitersShareOneEntryPerSecond(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := startRig(t, startNATS(t, &server.Options{}), true, 100*time.Millisecond)
		var locks []*Lock
		for i := range 12 {
			name := fmt.Sprint("held/", i)
			l, err := r.connect(t, WithTTL(time.Duration(5+i)*time.Second)).Lock(t.Context(), name)
			check(t, err)
			locks = append(locks, l)
			if i%4 == 0 {
				waiter := r.connect(t)
				go func() { _, _ = waiter.Lock(t.Context(), name) }() // waits until the test ends
			}
			time.Sleep(370 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)
		const seconds = 20
		before := r.member.Node.Status().Commit
		time.Sleep(seconds * time.Second)
		if got := r.member.Node.Status().Commit - before; got > seconds {
			t.Errorf("renewals caused %d log entries in %d s, want at most one per second", got, seconds)
		}
		for _, l := range locks {
			check(t, l.Valid())
		}
	})
}
