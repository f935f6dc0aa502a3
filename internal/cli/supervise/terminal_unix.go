//go:build unix

package supervise

import (
	"os"
	"os/signal"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// terminal is the controlling terminal of this process. A nil terminal does nothing.
type terminal struct {
	file       *os.File
	ownPGID    int // process group of this process
	handedOver bool
}

// openTerminal returns the controlling terminal, or nil if there is none.
func openTerminal() *terminal {
	f, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return nil
	}
	return &terminal{file: f, ownPGID: unix.Getpgrp()}
}

func (t *terminal) fd() int { return int(t.file.Fd()) }

func (t *terminal) foreground() int {
	pgrp, err := unix.IoctlGetInt(t.fd(), unix.TIOCGPGRP)
	if err != nil {
		return 0
	}
	return pgrp
}

// shouldHandOver reports whether the command should start in the foreground. It returns false in a
// pipeline, because other processes, such as a pager, also need the terminal. The command then gets
// the terminal on demand (SIGTTIN).
func (t *terminal) shouldHandOver() bool {
	if t == nil || t.foreground() != t.ownPGID || !term.IsTerminal(int(os.Stdin.Fd())) ||
		!term.IsTerminal(int(os.Stdout.Fd())) {
		return false
	}
	t.handedOver = true
	return true
}

// handOver moves pgrp to the foreground if this process is in the foreground.
func (t *terminal) handOver(pgrp int) bool {
	if t == nil || t.foreground() != t.ownPGID {
		return false
	}
	t.handedOver = unix.IoctlSetPointerInt(t.fd(), unix.TIOCSPGRP, pgrp) == nil
	return t.handedOver
}

// reclaim moves this process's group back to the foreground if the command is in the foreground.
func (t *terminal) reclaim() bool {
	if t == nil || !t.handedOver {
		return false
	}
	t.handedOver = false
	return unix.IoctlSetPointerInt(t.fd(), unix.TIOCSPGRP, t.ownPGID) == nil
}

// ignoreOutputStop ignores SIGTTOU, so that this process can change the foreground group from the
// background.
func (t *terminal) ignoreOutputStop() {
	if t != nil {
		signal.Ignore(unix.SIGTTOU)
	}
}

func (t *terminal) close() {
	if t != nil {
		_ = t.file.Close() // safe to ignore: nothing was written
	}
}

// hasJobControlShell reports whether a shell with job control started this process group, that is,
// whether an ancestor is in the same session but another group. Otherwise the group is orphaned
// (POSIX, XBD 3.261), and the kernel does not stop it.
func hasJobControlShell() bool {
	ours := unix.Getpgrp()
	session, err := unix.Getsid(0)
	if err != nil {
		return false
	}
	for pid := os.Getppid(); pid > 1; {
		s, err := unix.Getsid(pid)
		if err != nil || s != session {
			return false
		}
		if g, err := unix.Getpgid(pid); err != nil || g != ours {
			return err == nil
		}
		p, ok := readProcess(pid)
		if !ok {
			return false
		}
		pid = p.parent
	}
	return false
}
