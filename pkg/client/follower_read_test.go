package client

import (
	"errors"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestFollowerReadsFallBackToTheLeader(t *testing.T) {
	for what, fate := range map[string]Fate{"well": {}, "older": {NoResponders: true}, "mute": {DropRequest: true},
		"lagging": {Refuse: coorddv1.CodeBusy}, "cut off": {Refuse: coorddv1.CodeNotLeader}} {
		t.Run(what, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r, ctx := newRig(t), t.Context()
				r.Script(func(m Message) Fate {
					if m.Verb == "any.lock" || m.Verb == "any.id" {
						return fate
					}
					return Fate{}
				})
				c := r.connect(t, WithFollowerReads())
				l, err := c.Lock(ctx, "x")
				check(t, err)
				check(t, l.Verify(ctx))
				testenv.Eventually(t, "a follower read", func() bool { return len(r.Seen("any.lock")) > 0 })
				_, err = c.Sequence(ctx, "n")
				check(t, err)
				own := c.AtLeast(c.Index())
				if info, err := own.LockInfo(ctx, "x"); err != nil || info.State != "HELD" {
					t.Errorf("%+v, %v", info, err)
				}
				if s, err := own.Sequence(ctx, "n"); err != nil || s.GetName() != "n" {
					t.Errorf("%v, %v", s, err)
				}
				if _, err := c.AtLeast(1<<60).LockInfo(ctx, "x"); !errors.Is(err, ErrBadRequest) {
					t.Errorf("a lock in the future: %v", err)
				}
				for _, err := range c.AtLeast(1<<60).ListLocks(ctx, "") {
					if !errors.Is(err, ErrBadRequest) {
						t.Errorf("a list in the future: %v", err)
					}
				}
				for _, m := range r.Seen("lock.get") {
					if req := new(coorddv1.LockGetRequest); unmarshal(m.Body, req) != nil || req.GetMinIndex() != 0 {
						t.Errorf("an older leader would reject %v", req)
					}
				}
			})
		})
	}
}

func TestFollowerReadsNeedNoNewPermission(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := startNATS(t, &server.Options{Users: []*server.User{{Username: "u", Password: "p",
			Permissions: &server.Permissions{Publish: &server.SubjectPermission{Allow: []string{"coord.v1.default.lock.>", "_INBOX.>"}}}}}})
		c := connectTo(t, s, WithFollowerReads(), WithNATSOptions(nats.UserInfo("u", "p")))
		_, err := c.conn.nc().Subscribe("coord.v1.>", func(m *nats.Msg) { _ = m.Respond([]byte(`{"index":"7"}`)) })
		check(t, err)
		if info, err := c.LockInfo(t.Context(), "x"); err != nil || info.Index != 7 || c.conn.leaderReadsUntil.Load() == 0 {
			t.Errorf("%+v, %v, to the leader until %d", info, err, c.conn.leaderReadsUntil.Load())
		}
	})
}

func TestFollowerReadsDoNotTriggerLeaderAffinity(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newRig(t).connect(t, WithFollowerReads())
		for _, detour := range []int64{0, 1 << 62} {
			c.conn.leaderReadsUntil.Store(detour)
			_, err := c.LockInfo(t.Context(), "x")
			check(t, err)
		}
		if n := c.conn.affinity.responses.Load(); n != 0 {
			t.Errorf("%d responses counted toward following the leader, want 0", n)
		}
	})
}

// A queued lock is granted by another client's log entry.
func TestIndexCoversAGrantAfterAWait(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for _, lost := range []bool{false, true} {
			r, ctx := newRig(t), t.Context()
			r.Script(func(m Message) Fate { return Fate{DropReply: lost && m.Verb == "evt"} })
			holder, waiter := r.connect(t), r.connect(t)
			l, err := holder.Lock(ctx, "x")
			check(t, err)
			got := make(chan error, 1)
			go func() { _, err := waiter.Lock(ctx, "x"); got <- err }()
			testenv.Eventually(t, "one waiter", func() bool { return queueLength(t, holder, "x") == 1 })
			before := holder.Index()
			check(t, l.Unlock(ctx))
			if lost {
				waiter.renewAll()
			}
			check(t, <-got)
			if holder.Index() <= before || waiter.Index() <= before {
				t.Errorf("event lost: %v; before the release at %d, then the holder at %d and the waiter at %d", lost, before, holder.Index(), waiter.Index())
			}
		}
	})
}
