package flow

import "time"

// Timers for path MTU discovery. They are shorter than those of RFC 8899, section 5.1, which
// targets the internet, because local networks change faster.
const (
	maxProbes        = 3
	probeInterval    = 50 * time.Millisecond
	raiseInterval    = 10 * time.Minute
	fallbackInterval = 10 * time.Second
)

// path implements path MTU discovery.
type path struct {
	sizes     []int
	sizeIndex int // index of the size in use
	waiting   bool
	attempts  int
	next      time.Duration
}

// due returns the size to probe now, or 0. Probing starts once the path is known to work.
func (p *path) due(now time.Duration, works bool) int {
	if at := p.at(works); at < 0 || now < at {
		return 0
	}
	p.waiting = true
	return p.sizes[p.sizeIndex+1]
}

// at returns the time of the next probe, or a negative value if none is scheduled.
func (p *path) at(works bool) time.Duration {
	if !works || p.waiting || p.sizeIndex+1 >= len(p.sizes) {
		return -1
	}
	return p.next
}

// probeSucceeded records a successful probe and returns the new packet size.
func (p *path) probeSucceeded(now time.Duration, size int) int {
	p.waiting = false
	if p.sizeIndex+1 < len(p.sizes) && p.sizes[p.sizeIndex+1] == size {
		p.sizeIndex++
		p.attempts = 0
		p.next = now
	}
	return p.sizes[p.sizeIndex]
}

// failed records a lost probe.
func (p *path) failed(now time.Duration) {
	p.waiting = false
	p.next = now + probeInterval
	p.attempts++
	if p.attempts >= maxProbes {
		p.attempts = 0
		p.next = now + raiseInterval
	}
}

// fallBack reverts to the base size, because the path may have changed (RFC 8899, section 4.3).
func (p *path) fallBack(now time.Duration) int {
	if p.sizeIndex > 0 {
		p.sizeIndex = 0
		p.attempts = 0
		p.next = now + fallbackInterval
	}
	return p.sizes[0]
}
