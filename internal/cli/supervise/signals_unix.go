//go:build unix

package supervise

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
)

// ignoredAtStart lists the signals that were ignored at startup: SIGHUP under nohup, or the
// keyboard signals in a background job of a shell without job control. These signals remain ignored
// in this process and its children. Go reports the initial disposition only for SIGHUP and SIGINT,
// so SIGQUIT is assumed to match SIGINT.
var ignoredAtStart = func() (list []os.Signal) {
	if signal.Ignored(syscall.SIGHUP) {
		list = append(list, syscall.SIGHUP)
	}
	if signal.Ignored(syscall.SIGINT) {
		signal.Ignore(syscall.SIGQUIT)
		list = append(list, syscall.SIGINT, syscall.SIGQUIT)
	}
	return list
}()

// NotIgnored filters out the signals that were ignored at startup.
func NotIgnored(signals ...os.Signal) []os.Signal {
	return slices.DeleteFunc(signals, func(s os.Signal) bool { return slices.Contains(ignoredAtStart, s) })
}

// ForwardedSignals returns the signals that [Run] forwards to the command. SIGTSTP is included only
// without a terminal. With a terminal, it suspends this process, as the shell expects; Ctrl-Z goes
// to the command (see stoppedBy).
func ForwardedSignals() []os.Signal {
	all := NotIgnored(syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1,
		syscall.SIGUSR2, syscall.SIGCONT, syscall.SIGWINCH, syscall.SIGALRM)
	if tty := openTerminal(); tty != nil {
		tty.close()
	} else if !signal.Ignored(syscall.SIGTSTP) {
		all = append(all, syscall.SIGTSTP)
	}
	return all
}
