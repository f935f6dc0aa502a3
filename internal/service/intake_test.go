package service

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// undecodedBytes is the documented limit of the requests that wait to be decoded.
const undecodedBytes = 16 << 20

// intakeRig is an intake whose role takes a fixed time for each message. It must run in a bubble.
type intakeRig struct {
	intake
	role
	takes    time.Duration
	handled  []string // the reply subjects
	rejected int
}

func newIntakeRig(takes time.Duration) *intakeRig {
	s := &Service{sm: NewStateMachine(machine.NewReplica())}
	s.cfg = Config{Observer: noObserver{}, Limits: Limits{Outstanding: 1 << 30, ClientOutstanding: 1 << 30}}
	s.admission = s.newAdmission()
	s.newRequestQueues()
	r := &intakeRig{takes: takes}
	r.intake = intake{s: s, role: r, queue: make(chan *nats.Msg, 1<<20)}
	return r
}

func (r *intakeRig) accepts(*verb.Spec, *nats.Msg) bool      { return true }
func (r *intakeRig) decode(*call, *nats.Msg) *coorddv1.Error { return nil }

func (r *intakeRig) execute(c *call) {
	time.Sleep(r.takes)
	r.handled = append(r.handled, c.ticket.Inbox)
	r.s.admission.Release(&c.ticket)
}

func (r *intakeRig) shed(*call, *admit.Rejection) {
	time.Sleep(r.takes)
	r.rejected++
}

func (r *intakeRig) send(n int, namespace string, v *verb.Spec, reply string, body []byte) {
	for range n {
		r.queue <- &nats.Msg{Sub: &nats.Subscription{Subject: v.Subject("*", "")}, Subject: v.Subject(namespace, ""),
			Reply: reply, Data: body}
	}
}

// finish handles all messages.
func (r *intakeRig) finish() {
	done := make(chan struct{})
	close(done)
	r.run(done)
}

func TestIntakeTakesTurnsAndBoundsBytes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newIntakeRig(time.Microsecond)
		const flood = 2 * undecodedBytes / verb.MaxRequestBytes
		large := make([]byte, verb.MaxRequestBytes)
		r.send(flood, "flood", verb.Batch, "flood", large)
		r.send(1, "other", verb.Batch, "other", large)
		r.send(1, "flood", verb.Batch, "renewal", []byte(`{"verb":"session.keepalive"}`))
		r.finish()
		if first := strings.Join(r.handled[:3], ","); first != "flood,other,renewal" {
			t.Errorf("the intake first handled %q, want one message of the flood and then the two others", first)
		}
		if r.rejected < flood/2 {
			t.Errorf("the intake rejected %d of %d messages, want at least half", r.rejected, flood)
		}
		if _, ok := r.s.admission.Queue("flood", admit.Normal, undecodedBytes); !ok {
			t.Error("Queue failed after the backlog, want an empty pool")
		}
	})
}

// Neither another namespace nor a release waits for a turn of each verb of a flood.
func TestFloodOfManyVerbsGetsOneTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newIntakeRig(time.Microsecond)
		for _, v := range []*verb.Spec{verb.LockAcquire, verb.LockTake, verb.ElectionCampaign, verb.SessionOpen} {
			r.send(100, "flood", v, "flood", nil)
		}
		r.send(1, "flood", verb.LockRelease, "release", nil)
		r.send(1, "other", verb.LockAcquire, "other", nil)
		r.finish()
		if first := strings.Join(r.handled[:3], ","); first != "flood,release,other" {
			t.Errorf("the intake first handled %q, want one message of the flood and then the two others", first)
		}
	})
}

func TestIntakeRejectsOverdueMessages(t *testing.T) {
	t.Parallel()
	for v, want := range map[*verb.Spec]bool{verb.LockAcquire: true, verb.LockRelease: false} {
		synctest.Test(t, func(t *testing.T) {
			r := newIntakeRig(10 * time.Millisecond)
			r.send(900, "a", v, "a", nil)
			r.finish()
			if got := r.rejected > 0; got != want {
				t.Errorf("the intake rejected %d messages of a 9 s backlog of %s, want rejections: %t", r.rejected, v, want)
			}
		})
	}
}

// Rejecting a small message takes as long as handling it.
func TestRejectionsLeaveTimeForOtherNamespaces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const takes = time.Millisecond
		r := newIntakeRig(takes)
		r.s.admission.Queue("flood", admit.Normal, undecodedBytes)
		r.send(5000, "flood", verb.LockGet, "flood", make([]byte, 1024))
		r.send(1, "other", verb.LockGet, "other", nil)
		began := time.Now()
		r.finish()
		if took := time.Since(began); len(r.handled) != 1 || took > 2*shedAllowance {
			t.Errorf("the intake handled %d messages after %v, want one within %v", len(r.handled), took, 2*shedAllowance)
		}
	})
}

// A goroutine for each verb would make most of an idle node's goroutines.
func TestVerbsShareFewIntakes(t *testing.T) {
	t.Parallel()
	if got, want := len(newIntakeRig(0).s.queues), connCount+2; got != want {
		t.Errorf("the node has %d intakes, want %d", got, want)
	}
	if queueOf(verb.MemberList) == queueOf(verb.MemberAdd) || queueOf(verb.LockGet) == queueOf(verb.StaleLockGet) {
		t.Error("member.list shares an intake with member.add, or a leader's read with a follower's, want separate ones")
	}
}
