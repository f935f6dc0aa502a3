package backlog

import (
	"time"

	"github.com/coordd/coordd/internal/machine"
)

// Nominal costs on a fast machine.
const (
	readCost    = 50 * time.Microsecond
	commandCost = 4 * time.Microsecond // also for each further name of an acquire-all
	byteCost    = 10 * time.Nanosecond
	searchCost  = 100 * time.Microsecond // an acquire that may search for a deadlock
	resumeCost  = 5 * time.Millisecond   // replaces the fencing token of each hold
)

// NewCost describes a request with the given commands, their size, and the number of reads.
func NewCost(commands []machine.Command, bytes, reads int) (c Cost) {
	c.Nominal = time.Duration(bytes)*byteCost + time.Duration(reads)*readCost
	for i := range commands {
		c.Nominal += commandCost
		switch body := commands[i].Body.(type) {
		case *machine.Resume:
			c.Nominal += resumeCost
			c.Volatile = true
		case *machine.Acquire:
			c.addSearch(body)
		case *machine.AcquireAll:
			c.addSearch(&body.Acquire)
			c.Nominal += time.Duration(len(body.Names)) * commandCost
		}
	}
	return c
}

func (c *Cost) addSearch(a *machine.Acquire) {
	if len(a.Holding) > 0 {
		c.Nominal += searchCost
		c.Volatile = true
	}
}

// Cost describes a request to a WorkQueue.
type Cost struct {
	Tenant string
	Upkeep bool
	// Volatile is true if the state can make the request a thousand times as expensive. The number of
	// such requests that run starts at two, and doubles as they prove cheap.
	Volatile bool
	Nominal  time.Duration
	Measured time.Duration // the processing time; set before Done

	charged time.Duration
}
