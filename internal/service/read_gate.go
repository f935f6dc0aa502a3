package service

import (
	"sync"
	"time"

	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
)

// gate is the owner of the policy.Gate that a call has entered.
type gate interface {
	// leave must be called once, when the call has been processed or dropped.
	leave(*call)
}

// gates holds a policy.Gate for each class.
type gates [handler.NumClasses]policy.Gate[*call]

// reader executes the reads that pass the readGate.
type reader interface {
	startRead(*call)
	shedCalls([]*call)
}

// readGate keeps a backlog of reads off the applier goroutine. A read that waits here also holds no
// view of the state.
type readGate struct {
	s *Service

	mu    sync.Mutex
	gates gates
}

// put starts a read, at once or when its turn comes.
func (g *readGate) put(c *call, by reader) {
	c.gate = g
	c.reader = by
	now := c.arrived.Sub(g.s.started)
	g.mu.Lock()
	if g.gates[c.class].Put(c, now) {
		g.mu.Unlock()
		by.startRead(c)
		return
	}
	entered, overdue := g.gates[c.class].Advance(c.cost.Tenant, now)
	g.mu.Unlock()
	g.dispatch(entered, overdue)
}

func (g *readGate) leave(c *call) {
	g.mu.Lock()
	g.gates[c.class].Done(c)
	entered, overdue := g.gates[c.class].Advance(c.cost.Tenant, time.Since(g.s.started))
	g.mu.Unlock()
	if len(entered)+len(overdue) > 0 {
		go g.dispatch(entered, overdue) // a read that fails at once would call leave recursively
	}
}

func (g *readGate) dispatch(entered, overdue []*call) {
	for _, c := range entered {
		c.reader.startRead(c)
	}
	for i, c := range overdue {
		c.gate = nil
		c.reader.shedCalls(overdue[i : i+1])
	}
}
