package client

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

// holdMuch acquires enough locks with long names to truncate every renewal response.
func holdMuch(t *testing.T, c *Client) {
	t.Helper()
	var wg sync.WaitGroup
	for i := range 400 {
		wg.Go(func() {
			if _, err := c.Lock(t.Context(), strings.Repeat(`"`, 500)+fmt.Sprint(i)); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

// A session can hold more locks than a renewal response can list. The client must still detect a
// loss and a grant whose events were dropped.
func TestSessionQueriesUnlistedHoldsAfterLostEvents(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		a, b := r.connect(t, WithTTL(6*time.Second)), r.connect(t)
		holdMuch(t, a)
		l, err := a.Lock(t.Context(), "lost")
		if err != nil {
			t.Fatal(err)
		}
		other, err := b.Lock(t.Context(), "waited")
		if err != nil {
			t.Fatal(err)
		}
		kept, err := a.Lock(t.Context(), "kept")
		if err != nil {
			t.Fatal(err)
		}
		got := make(chan error, 1)
		go func() {
			_, err := a.Lock(context.Background(), "waited")
			got <- err
		}()
		testenv.Eventually(t, "a to be queued", func() bool { return queueLength(t, b, "waited") == 1 })
		r.Script(func(m Message) Fate { return Fate{DropReply: m.Verb == "evt"} })
		body := fmt.Sprintf(`{"fence":"%d","reason":"stuck","now":true}`, l.Fence())
		if _, err := r.in.Request("coord.admin.v1.lock.force-release.default.lost", []byte(body), testenv.Timeout); err != nil {
			t.Fatal(err)
		}
		if err := other.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		next, err := b.Lock(t.Context(), "lost")
		if err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, "the loss to be detected", func() bool { return l.Valid() != nil })
		select {
		case err := <-got:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(testenv.Timeout):
			t.Error("the grant never arrived")
		}
		if kept.Valid() != nil || next.Valid() != nil {
			t.Errorf("others: %v, %v", kept.Valid(), next.Valid())
		}
	})
}

// A session whose holds do not fit in a batch response is renewed individually.
func TestSessionWithLongListsIsRenewedSeparately(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, _ := silent(t)
		r := s.c.renewals
		r.add(s)
		other, _ := silent(t)
		other.c = s.c
		r.add(other)
		reply, err := proto.Marshal(&coorddv1.SessionReply{Index: 3, Now: 1, Deadline: int64(20 * time.Second), Incomplete: true})
		if err != nil {
			t.Fatal(err)
		}
		s.handleRenewal(s.c.clock.Now(), reply)
		if !s.truncated.Load() {
			t.Fatal("the truncated response was not detected")
		}
		r.renewSeparately(s)
		r.mu.Lock()
		for _, x := range []*Session{s, other} {
			x.renewal.due, x.renewal.early = -1, 0
		}
		r.mu.Unlock()
		groups, _ := r.popDue()
		if len(groups) != 2 || len(groups[0]) != 1 || len(groups[1]) != 1 {
			t.Errorf("renewed in groups %v", groups)
		}
	})
}
