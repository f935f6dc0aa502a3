package session

// WindowSize is how many seqs may lie between the lowest outstanding one and the next: the service keeps
// that many answers for a session (machine.Window).
const WindowSize = 1024

// GuestSeq requests a seq for a command in another process's session (machine.GuestSeq).
const GuestSeq = 1 << 63

// Window numbers the commands of a session and knows the lowest one that is not over.
type Window struct {
	next  uint64 // seq of the next command
	floor uint64 // lowest outstanding seq; next if there is none
	over  [WindowSize]bool
}

// Floor returns the lowest seq that is not over.
func (w *Window) Floor() uint64 { return w.floor }

// Open says whether another command may begin.
func (w *Window) Open() bool { return w.next < w.floor+WindowSize }

// Begin returns the seq of a new command; the window must be open.
func (w *Window) Begin() uint64 {
	seq := w.next
	w.next++
	w.over[seq%WindowSize] = false
	return seq
}

// End says that seq was answered, or will never be asked about again. It may be said more than once.
func (w *Window) End(seq uint64) {
	if seq < w.floor || seq >= w.next {
		return
	}
	w.over[seq%WindowSize] = true
	for w.floor < w.next && w.over[w.floor%WindowSize] {
		w.floor++
	}
}
