package flow

import "time"

// The pauses of path MTU discovery. RFC 8899, section 5.1, has them for the whole internet; racks change faster.
const (
	maxProbes     = 3
	probeInterval = 50 * time.Millisecond
	raiseInterval = 10 * time.Minute
	fallInterval  = 10 * time.Second
)

// path finds the largest packets that get through.
type path struct {
	sizes    []int
	works    int // index of the size in use
	waiting  bool
	attempts int
	next     time.Duration
}

// due returns the size to be tried now; 0: none. It begins when the path is known to work at all.
func (p *path) due(now time.Duration, works bool) int {
	if at := p.at(works); at < 0 || now < at {
		return 0
	}
	p.waiting = true
	return p.sizes[p.works+1]
}

// at is when the next size is to be tried; < 0: not known.
func (p *path) at(works bool) time.Duration {
	if !works || p.waiting || p.works+1 >= len(p.sizes) {
		return -1
	}
	return p.next
}

// worked takes note that a packet of this size came, and returns the size to be used from now on.
func (p *path) worked(now time.Duration, size int) int {
	p.waiting = false
	if p.works+1 < len(p.sizes) && p.sizes[p.works+1] == size {
		p.works++
		p.attempts, p.next = 0, now
	}
	return p.sizes[p.works]
}

// failed takes note that a packet did not come.
func (p *path) failed(now time.Duration) {
	p.waiting = false
	p.next = now + probeInterval
	if p.attempts++; p.attempts >= maxProbes {
		p.attempts, p.next = 0, now+raiseInterval
	}
}

// fall goes back to the first size, since the path may have changed under us (RFC 8899, section 4.3).
func (p *path) fall(now time.Duration) int {
	if p.works > 0 {
		p.works, p.attempts, p.next = 0, 0, now+fallInterval
	}
	return p.sizes[0]
}
