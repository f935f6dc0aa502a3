package client

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
)

const manyLocks = 100

// holdMany acquires manyLocks locks in a session and returns the last one.
func holdMany(t *testing.T, s *Session, opts ...LockOption) (last *Lock) {
	t.Helper()
	for i := range manyLocks {
		var err error
		last, err = s.Lock(t.Context(), fmt.Sprintf("held-%d-%d", s.ID(), i), opts...)
		check(t, err)
	}
	return last
}

// renewOnce renews the sessions in one request and returns the size of the response.
func renewOnce(sessions ...*Session) uint64 {
	c := sessions[0].c
	before := c.conn.nc().Stats().InBytes
	if len(sessions) == 1 {
		sessions[0].renew()
	} else {
		c.renewals.renewBatch(sessions)
	}
	return c.conn.nc().Stats().InBytes - before
}

func TestRenewalSizeIsIndependentOfLocks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, plain, _ := hostAt(t, machine.CommandVersion)
		limited, err := plain.c.NewSession(t.Context())
		check(t, err)
		empty, err := plain.c.NewSession(t.Context())
		check(t, err)
		locks := []*Lock{holdMany(t, plain), holdMany(t, limited, MaxHold(time.Hour))}
		for name, group := range map[string][]*Session{"plain": {plain}, "MaxHold": {limited}, "batch": {plain, empty, limited}} {
			before := group[0].lease.known.Load()
			time.Sleep(time.Millisecond) // only a later renewal extends the lease
			if got, most := renewOnce(group...), uint64(100*len(group)); got > most {
				t.Errorf("%s: the renewal returned %d bytes, want at most %d", name, got, most)
			}
			if group[0].lease.known.Load().Now == before.Now {
				t.Errorf("%s: the renewal left the lease unchanged, want an extension", name)
			}
			if group[0].truncated.Load() {
				t.Errorf("%s: the renewal counts as truncated, want the session to stay in its batch", name)
			}
		}
		for _, l := range locks {
			if err := l.Valid(); err != nil {
				t.Errorf("Valid of %s returned %v, want nil", l.Name(), err)
			}
		}
	})
}

// Released clients send no header.
func TestRenewalWithoutHeaderListsAllLocks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, s, _ := hostAt(t, machine.CommandVersion)
		holdMany(t, s)
		body, _, err := s.keepalive()
		check(t, err)
		msg, err := s.c.conn.nc().Request(s.cfg.subject(verb.SessionKeepalive, ""), body, testenv.Timeout)
		check(t, err)
		var rep coorddv1.SessionReply
		check(t, proto.Unmarshal(msg.Data, &rep))
		if len(rep.Holds) != manyLocks || rep.Incomplete || rep.Unchanged != nil {
			t.Errorf("the keepalive returned %d holds, incomplete %t and unchanged %v; want %d holds and neither field",
				len(rep.Holds), rep.Incomplete, rep.Unchanged, manyLocks)
		}
	})
}

// A release by another process in the same session causes no event.
func TestRenewalDetectsReleaseByGuest(t *testing.T) {
	bubble(t, func(t *testing.T) {
		o, s, in := hostAt(t, machine.CommandVersion)
		l := holdMany(t, s)
		check(t, o.ExecuteIn(t.Context(), in, verb.LockRelease.Name, l.Name(), &coorddv1.LockReleaseRequest{Fence: l.Fence()}, new(coorddv1.LockReleaseReply)))
		renewOnce(s)
		if err := l.Valid(); !errors.Is(err, ErrLockLost) {
			t.Errorf("Valid after one renewal returned %v, want ErrLockLost", err)
		}
	})
}

func TestRenewalDetectsForcedReleaseWithoutItsEvent(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRig(t)
		s, err := r.connect(t).NewSession(t.Context())
		check(t, err)
		l := holdMany(t, s)
		r.Script(func(m Message) Fate { return Fate{DropReply: m.Verb == "evt"} })
		body := fmt.Sprintf(`{"fence":"%d","reason":"stuck"}`, l.Fence())
		_, err = r.in.Request("coord.admin.v1.lock.force-release.default."+l.Name(), []byte(body), testenv.Timeout)
		check(t, err)
		renewOnce(s)
		if err := l.Valid(); !errors.Is(err, ErrLockLost) {
			t.Errorf("Valid after one renewal returned %v, want ErrLockLost", err)
		}
		if got := renewOnce(s); got > 100 {
			t.Errorf("the next renewal returned %d bytes, want at most 100", got)
		}
	})
}
