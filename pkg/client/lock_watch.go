package client

import (
	"context"
	"iter"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

// TransitionKind is the type of a lock's [Transition].
type TransitionKind string

// Kinds of transitions.
const (
	// TransitionGranted means that the lock was granted to a new holder.
	TransitionGranted TransitionKind = "GRANTED"
	// TransitionQueued means that a waiter joined the queue.
	TransitionQueued TransitionKind = "QUEUED"
	// TransitionReleased means that a holder released the lock.
	TransitionReleased TransitionKind = "RELEASED"
	// TransitionExpired means that the holder's session or MaxHold expired.
	TransitionExpired TransitionKind = "EXPIRED"
	// TransitionForced means that an operator force-released the lock.
	TransitionForced TransitionKind = "FORCED"
	// TransitionDelayed means that the lock was lost and stays unavailable to waiters until the
	// time in Until.
	TransitionDelayed TransitionKind = "DELAYED"
	// TransitionLeft means that a waiter canceled, timed out or lost its session.
	TransitionLeft TransitionKind = "LEFT"
	// TransitionHandedOver means that the holder transferred the lock to a chosen waiter.
	TransitionHandedOver TransitionKind = "HANDED_OVER"
	// TransitionProclaimed means that an election's leader published a new value.
	TransitionProclaimed TransitionKind = "PROCLAIMED"
	// TransitionRefenced means that a holder received a new fence because its session was resumed.
	TransitionRefenced TransitionKind = "REFENCED"
	// TransitionReentered means that a holder acquired the lock again; see [Reentrant].
	TransitionReentered TransitionKind = "REENTERED"
	// TransitionMissed stands in for Count transitions that are no longer in the history. In
	// [Client.WatchPrefix], their number is unknown.
	TransitionMissed TransitionKind = "MISSED"
)

// Transition is one state change of a lock. At and Until are in cluster time, which counts from the
// creation of the cluster.
type Transition struct {
	Number  uint64 // per-lock counter; restarts at 1 if the history is evicted
	Kind    TransitionKind
	Lock    string
	At      time.Duration
	Index   uint64 // log index
	Session string
	Owner   string
	Ticket  uint64
	Fence   uint64
	Mode    Mode
	Count   int
	Until   time.Duration // end of the delay, for TransitionDelayed
	Reason  string
	Value   []byte // leader's value, for an election; not kept in the history
}

func transitionOf(name string, t *coorddv1.Transition) Transition {
	return Transition{
		Number:  t.GetNumber(),
		Kind:    TransitionKind(t.GetKind().String()),
		Lock:    name,
		At:      time.Duration(t.GetAt()),
		Index:   t.GetIndex(),
		Session: idText(t.GetSession()),
		Owner:   t.GetOwner(),
		Ticket:  t.GetTicket(),
		Fence:   t.GetFence(),
		Mode:    Mode(t.GetMode().String()),
		Count:   int(t.GetCount()),
		Until:   time.Duration(t.GetUntil()),
		Reason:  t.GetReason(),
		Value:   t.GetValue(),
	}
}

// Watch yields each future transition of a lock once, in order. It recovers missed transitions, for
// example after an outage, from the lock's history. If the history no longer has them, it yields a
// [TransitionMissed] with their count.
//
// Watch keeps retrying through outages, including during the initial read. The iteration ends after
// it yields an error: the context's error, [ErrClosed], or a rejection by the service.
//
// A watch stays with the cluster of its first read. If another cluster replaces that one, as after
// a restore, the watch ends with an [Error] of code WRONG_CLUSTER. Read the state again before you
// start another watch.
func (c *Client) Watch(ctx context.Context, name string) iter.Seq2[Transition, error] {
	return func(yield func(Transition, error) bool) {
		err := checkName("lock", name)
		if err == nil {
			err = c.follow(ctx, c.cfg, name, &lockWatch{c: c, name: name, yield: yield})
		}
		if err != nil {
			yield(Transition{}, err)
		}
	}
}

// lockWatch implements view for Watch.
type lockWatch struct {
	c     *Client
	name  string
	yield func(Transition, error) bool

	started bool
	at      position // position of the last transition yielded
}

// read yields the transitions in the history that have not been yielded yet. The first read only
// records the position.
func (v *lockWatch) read(ctx context.Context) (position, bool, error) {
	rep, err := v.c.why(ctx, v.c.cfg, v.name)
	if err != nil {
		return v.at, false, err
	}
	for _, t := range rep.GetTimeline() {
		if !v.started {
			v.at = position{index: t.GetIndex(), number: t.GetNumber()}
			continue
		}
		if v.at.passed(t) {
			continue
		}
		if next := v.at.expected(t); t.GetNumber() > next {
			missed := Transition{
				Kind:   TransitionMissed,
				Lock:   v.name,
				Number: next,
				Index:  v.at.index,
				Count:  int(t.GetNumber() - next),
			}
			if !v.yield(missed, nil) {
				return v.at, true, nil
			}
		}
		if _, stopped := v.handle(t); stopped {
			return v.at, true, nil
		}
	}
	v.started = true
	// The read covers all transitions up to the response's index.
	v.at = position{index: rep.GetIndex(), number: v.at.number, complete: true}
	return v.at, false, nil
}

func (v *lockWatch) handle(t *coorddv1.Transition) (needsRead, stopped bool) {
	v.at = position{index: t.GetIndex(), number: t.GetNumber()}
	return false, !v.yield(transitionOf(v.name, t), nil)
}
