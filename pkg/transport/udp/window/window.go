package window

// Size is the length of the window, which ends at the highest number.
const Size = 1024

const words = Size/64 + 1 // a spare word, so that the next word can be cleared before use

// Window is a set of recently seen positive numbers. A number is discarded once it falls Size or
// more below the highest. The zero value is an empty window.
type Window struct {
	highest uint64
	ring    [words]uint64
}

// Highest returns the highest number added, or 0 if the window is empty.
func (w *Window) Highest() uint64 { return w.highest }

// Fresh reports whether n is new. Fresh returns false if n was already added or is older than the
// window.
func (w *Window) Fresh(n uint64) bool {
	if n == 0 || n+Size <= w.highest {
		return false
	}
	return n > w.highest || !w.Has(n)
}

// Has reports whether n was added and is still within the window.
func (w *Window) Has(n uint64) bool {
	return n != 0 && n <= w.highest && n+Size > w.highest && w.ring[n/64%words]&(1<<(n%64)) != 0
}

// Add adds n, which must be Fresh, and advances the window if n is the new highest number.
func (w *Window) Add(n uint64) {
	if n > w.highest {
		for word := w.highest/64 + 1; word <= n/64 && word <= w.highest/64+words; word++ {
			w.ring[word%words] = 0
		}
		w.highest = n
	}
	w.ring[n/64%words] |= 1 << (n % 64)
}
