package service

import (
	"time"

	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/machine/ring"
)

const (
	// recentEventCount is the number of recent events kept, and the size of the reserve.
	recentEventCount = 1024
	// eventReserveTime is how long an idle namespace keeps its share of the reserve.
	eventReserveTime = time.Minute
)

// recentEvents holds the latest session events. Those that another namespace displaces move to a
// reserve, which the namespaces share. It is owned by the applier goroutine.
type recentEvents struct {
	latest  ring.Buffer[machine.Event]
	counts  fair.Pool                  // of latest
	reserve map[string][]machine.Event // by namespace; never modified in place
	shares  fair.Pool                  // of reserve
	sweptAt int64                      // cluster time
}

func newRecentEvents() recentEvents {
	return recentEvents{
		latest:  ring.New[machine.Event](recentEventCount),
		reserve: make(map[string][]machine.Event),
		shares:  fair.Pool{Capacity: recentEventCount},
	}
}

func (r *recentEvents) add(e *machine.Event) {
	if e.At-r.sweptAt > int64(eventReserveTime) {
		r.sweep(e.At)
	}
	r.counts.Add(e.Namespace, 1)
	if r.latest.Len() == recentEventCount {
		r.displace(r.latest.At(0))
	}
	r.latest.Add(*e)
}

func (r *recentEvents) displace(e *machine.Event) {
	r.counts.Add(e.Namespace, -1)
	if r.counts.Used(e.Namespace) > recentEventCount/2 { // keeps more than any share of the reserve
		r.evict(e.Namespace, len(r.reserve[e.Namespace]))
		return
	}
	r.reserve[e.Namespace] = append(r.reserve[e.Namespace], *e)
	r.shares.Add(e.Namespace, 1)
	if largest, overdrawn := r.shares.Overdrawn(); overdrawn {
		r.evict(largest, 1)
	}
}

// evict removes the oldest n events of a namespace from the reserve.
func (r *recentEvents) evict(ns string, n int) {
	if n == 0 {
		return
	}
	r.shares.Add(ns, -n)
	r.reserve[ns] = r.reserve[ns][n:]
	if len(r.reserve[ns]) == 0 {
		delete(r.reserve, ns)
	}
}

func (r *recentEvents) sweep(now int64) {
	r.sweptAt = now
	for ns, events := range r.reserve {
		r.evict(ns, prefixLength(events, func(e *machine.Event) bool { return now-e.At > int64(eventReserveTime) }))
	}
}

// since returns the events at or after cluster time t. Those of a namespace are in order.
func (r *recentEvents) since(t int64) (found []machine.Event) {
	collect := func(e *machine.Event) bool {
		if e.At >= t {
			found = append(found, *e)
		}
		return true
	}
	for _, events := range r.reserve {
		for i := range events {
			collect(&events[i])
		}
	}
	r.latest.All(collect)
	return found
}

// of returns a function that visits the current events of a namespace in order, on any goroutine.
func (r *recentEvents) of(ns string) func(visit func(*machine.Event)) {
	reserve, latest := r.reserve[ns], r.latest
	return func(visit func(*machine.Event)) {
		for i := range reserve {
			visit(&reserve[i])
		}
		latest.All(func(e *machine.Event) bool {
			if e.Namespace == ns {
				visit(e)
			}
			return true
		})
	}
}
