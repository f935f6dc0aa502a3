package policy

import "time"

const (
	// pacedCommands is the size of an entry from which the next one may wait. Smaller entries come from
	// few clients, which would wait for each other.
	pacedCommands = 4
	// amortizedCommands is the size from which more commands save too little to be worth a wait.
	amortizedCommands = 32
	// paceFactor is the time between entries, in multiples of the queueing delay of a commit.
	paceFactor = 4

	// Each entry moves the estimates by these fractions.
	usualWeight, fastestWeight, peakWeight = 8, 256, 64
)

// pace makes entries larger while commits take longer than they could, as they do when the members
// are short of CPU (decision 0045). Like a congestion control, it takes the difference between the
// usual and the fastest commit as queueing delay. Go's scheduling latency would barely show that
// other processes are using the CPUs. The zero value never delays an entry.
type pace struct {
	usual, fastest time.Duration // of recent commits
	peak           int           // recent maximum of commands queued and in flight, times peakWeight
	lastCommands   int
}

// proposed records an entry, and the number of commands that are now queued or in flight.
func (p *pace) proposed(commands, outstanding int) {
	p.lastCommands = commands
	p.peak = max(p.peak-p.peak/peakWeight, outstanding*peakWeight)
}

// finished records how long an entry was in flight.
func (p *pace) finished(took time.Duration) {
	if p.fastest == 0 {
		p.usual, p.fastest = took, took
	}
	p.usual += (took - p.usual) / usualWeight
	p.fastest = min(took, p.fastest+p.fastest/fastestWeight)
}

// interval returns the least time between the last entry and one with the given number of commands.
// Half of the peak leaves at once, so that clients that await each response form two groups, which
// keep both the disks and the CPUs busy.
func (p *pace) interval(commands int) time.Duration {
	if p.lastCommands < pacedCommands || 2*commands >= p.peak/peakWeight || commands >= amortizedCommands {
		return 0
	}
	return paceFactor * (p.usual - p.fastest)
}
