package session

// WindowSize is the maximum distance between the lowest outstanding sequence number and the next
// one. The service caches that many replies per session (machine.Window).
const WindowSize = 1024

// GuestSeq requests a sequence number for a command in another process's session
// (machine.GuestSeq).
const GuestSeq = 1 << 63

// Window assigns sequence numbers to a session's commands and tracks the lowest outstanding one.
type Window struct {
	next     uint64 // sequence number of the next command
	floor    uint64 // lowest outstanding sequence number, or next if none
	finished [WindowSize]bool
}

// Floor returns the lowest outstanding sequence number.
func (w *Window) Floor() uint64 { return w.floor }

// Open reports whether the window has room for another command.
func (w *Window) Open() bool { return w.next < w.floor+WindowSize }

// Room returns the number of commands that the window has room for.
func (w *Window) Room() int { return int(w.floor + WindowSize - w.next) }

// Begin returns the sequence number for a new command. The window must be open.
func (w *Window) Begin() uint64 {
	seq := w.next
	w.next++
	w.finished[seq%WindowSize] = false
	return seq
}

// End records that seq received a reply or will never be retried. End is idempotent.
func (w *Window) End(seq uint64) {
	if seq < w.floor || seq >= w.next {
		return
	}
	w.finished[seq%WindowSize] = true
	for w.floor < w.next && w.finished[w.floor%WindowSize] {
		w.floor++
	}
}
