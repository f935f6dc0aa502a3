package tracker

// inflightAppend is an append message in flight.
type inflightAppend struct {
	last  uint64 // index of its last entry
	bytes int
}

// Inflight is a queue of the unacknowledged append messages sent to a peer, oldest first. The zero
// value is ready to use.
type Inflight struct {
	ring  []inflightAppend
	head  int
	count int
	bytes int
}

// Bytes returns the total size of the messages in flight.
func (f *Inflight) Bytes() int { return f.bytes }

// Len returns the number of messages in flight.
func (f *Inflight) Len() int { return f.count }

// Add records a sent message. last must be higher than that of all earlier messages.
func (f *Inflight) Add(last uint64, bytes int) {
	if f.count == len(f.ring) {
		grown := make([]inflightAppend, max(8, 2*len(f.ring)))
		for i := range f.count {
			grown[i] = f.ring[(f.head+i)%len(f.ring)]
		}
		f.ring = grown
		f.head = 0
	}
	f.ring[(f.head+f.count)%len(f.ring)] = inflightAppend{last, bytes}
	f.count++
	f.bytes += bytes
}

// FreeTo removes the messages whose last entry is at or below index.
func (f *Inflight) FreeTo(index uint64) {
	for f.count > 0 && f.ring[f.head].last <= index {
		f.bytes -= f.ring[f.head].bytes
		f.head = (f.head + 1) % len(f.ring)
		f.count--
	}
}

// Reset empties the queue but retains its buffer.
func (f *Inflight) Reset() {
	f.head = 0
	f.count = 0
	f.bytes = 0
}
