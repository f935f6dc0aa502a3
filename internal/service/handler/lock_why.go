package handler

import (
	"fmt"
	"strings"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindRead(verb.LockWhy, readWhy)
}

// maxExplained limits the number of holders and waiters listed individually in an explanation.
const maxExplained = 10

// readWhy returns a lock, its recent transitions, and a prose explanation of what blocks each
// waiter.
func readWhy(op operation, v machine.Reader, _ *coorddv1.LockWhyRequest) (*coorddv1.LockWhyReply, *coorddv1.Error) {
	x, ok := v.Lock(op.ns, op.name)
	if !ok {
		x = machine.LockInfo{Namespace: op.ns, Name: op.name}
	}
	past := v.Timeline(op.ns, op.name)
	m := &coorddv1.LockWhyReply{
		Index:        v.Index(),
		Now:          op.now,
		Lock:         lockMessage(&x, op.now),
		Explanation:  explain(&x, past, op.now),
		EvictedIndex: v.EvictedIndex(),
	}
	for i := range past {
		m.Timeline = append(m.Timeline, transition(&past[i]))
	}
	return m, nil
}

// explain returns a human-readable description of a lock's state and its recent transitions (oldest
// first). now is cluster time.
func explain(x *machine.LockInfo, past []machine.Transition, now int64) (text []string) {
	add := func(format string, args ...any) { text = append(text, fmt.Sprintf(format, args...)) }
	switch {
	case len(x.Holders) == 0 && x.Waiting == 0:
		add("%s is free and has no waiters.", document.Quote(x.Name))
	case len(x.Holders) == 0:
		add("%s is free, but its next waiter is still waiting for other locks.", document.Quote(x.Name))
	case x.Limit > 0:
		add("%d of the %d permits of %s are in use.", x.InUse, x.Limit, document.Quote(x.Name))
	}
	for i := range x.Holders[:min(len(x.Holders), maxExplained)] {
		text = append(text, explainHolder(x, &x.Holders[i], now))
	}
	if more := int(x.Holds) - maxExplained; more > 0 {
		add("Holders not shown: %d.", more)
	}
	for i := range x.Queue[:min(len(x.Queue), maxExplained)] {
		text = append(text, explainWaiter(x, i, now))
	}
	if shown := uint64(min(len(x.Queue), maxExplained)); x.Waiting > shown {
		add("Waiters not shown: %d.", x.Waiting-shown)
	}
	if t := lastLoss(past); t != nil {
		text = append(text, explainLoss(t, now))
	}
	return text
}

func describeSession(owner string, session uint64) string {
	if owner == "" {
		return fmt.Sprintf("session %d", session)
	}
	return fmt.Sprintf("%s (session %d)", document.Quote(owner), session)
}

// seconds formats a duration for display.
func seconds(ns int64) string { return fmt.Sprintf("%.1f s", time.Duration(max(0, ns)).Seconds()) }

func explainHolder(x *machine.LockInfo, h *machine.HolderInfo, now int64) string {
	var b strings.Builder
	if h.Delayed {
		fmt.Fprintf(&b, "%s lost the lock (fence %d); lock-delay: %s remaining",
			describeSession(h.Owner, h.Session), h.Fence, seconds(h.Deadline-now))
		return b.String() + "."
	}
	manner := ""
	switch {
	case h.Mode == machine.Shared:
		manner = " in shared mode"
	case h.Mode == machine.Semaphore:
		manner = fmt.Sprintf(" (permits: %d)", h.Count)
	case h.Count > 1:
		manner = fmt.Sprintf(", acquired %d times,", h.Count)
	}
	fmt.Fprintf(&b, "%s has held %s%s for %s with fencing token %d",
		describeSession(h.Owner, h.Session), document.Quote(x.Name), manner, seconds(now-h.Since), h.Fence)
	fmt.Fprintf(&b, "; its session expires in %s unless renewed", seconds(h.Deadline-now))
	if h.Until != 0 {
		fmt.Fprintf(&b, "; the maximum hold time expires in %s", seconds(h.Until-now))
	}
	return b.String() + "."
}

func explainWaiter(x *machine.LockInfo, i int, now int64) string {
	w := &x.Queue[i]
	var b strings.Builder
	fmt.Fprintf(&b, "%s has been waiting for %s with ticket %d",
		describeSession(w.Owner, w.Session), seconds(now-w.Since), w.Ticket)
	switch {
	case len(w.Names) > 0:
		fmt.Fprintf(&b, ", requesting all of %s", names(w.Names))
	case w.Mode == machine.Shared:
		b.WriteString(", requesting shared mode")
	case w.Mode == machine.Semaphore:
		fmt.Fprintf(&b, ", requesting %d of its permits", max(1, w.Count))
	}
	switch {
	case i > 0:
		fmt.Fprintf(&b, ", at position %d in the queue", i+1)
	case len(x.Holders) == 0:
		b.WriteString(", first in the queue")
	case len(x.Holders) == 1:
		fmt.Fprintf(&b, ", first in the queue, behind %s", describeSession(x.Holders[0].Owner, x.Holders[0].Session))
	default:
		fmt.Fprintf(&b, ", first in the queue, behind %d holders", x.Holds)
	}
	return b.String() + "."
}

// names formats a list of names for display, truncating a long list.
func names(all []string) string {
	const maxListed = 5
	var quoted []string
	for _, name := range all[:min(len(all), maxListed)] {
		quoted = append(quoted, document.Quote(name))
	}
	list := strings.Join(quoted, ", ")
	if more := len(all) - maxListed; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}

// lastLoss returns the last transition that ended a hold, or nil if none is retained. A delayed
// hold has two such transitions. The first is returned, because the second only marks the end of
// the lock-delay.
func lastLoss(past []machine.Transition) (last *machine.Transition) {
	for i := len(past) - 1; i >= 0; i-- {
		t := &past[i]
		switch t.Kind {
		case machine.TransitionExpired, machine.TransitionForced:
			if last == nil || t.Fence == last.Fence {
				return t
			}
		case machine.TransitionReleased, machine.TransitionHandedOver:
			if last == nil {
				last = t
			}
		}
	}
	return last
}

func explainLoss(t *machine.Transition, now int64) string {
	manner := "released the lock"
	switch t.Kind {
	case machine.TransitionExpired:
		manner = "lost the lock"
	case machine.TransitionForced:
		manner = "lost the lock to a forced release"
	case machine.TransitionHandedOver:
		manner = "handed the lock over"
	}
	text := fmt.Sprintf("The previous holder, %s with fencing token %d, %s %s ago",
		describeSession(t.Owner, t.Session), t.Fence, manner, seconds(now-t.At))
	if t.Reason != "" {
		text += ": " + document.SingleLine(t.Reason)
	}
	return strings.TrimSuffix(text, ".") + "."
}
