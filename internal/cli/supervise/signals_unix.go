//go:build unix

package supervise

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
)

// ignoredAtStart are the signals that whoever started this program had it ignore: nohup the hangup, a shell without job control
// what comes from the keyboard, for its background jobs. They stay ignored, and are for whatever is started from here. Go tells it
// of SIGHUP and SIGINT alone; SIGQUIT goes with the latter.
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

// NotIgnored leaves out of signals those that were ignored at the start.
func NotIgnored(signals ...os.Signal) []os.Signal {
	return slices.DeleteFunc(signals, func(s os.Signal) bool { return slices.Contains(ignoredAtStart, s) })
}

// ForwardedSignals are the signals that a command under a lock gets from this process. On a terminal SIGTSTP stops this process itself, as its shell expects (Ctrl-Z
// goes to the command, see stoppedBy); without one nobody would see that, and the command is meant.
func ForwardedSignals() []os.Signal {
	all := NotIgnored(syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGCONT,
		syscall.SIGWINCH, syscall.SIGALRM)
	if tty := openTerminal(); tty != nil {
		tty.close()
	} else if !signal.Ignored(syscall.SIGTSTP) {
		all = append(all, syscall.SIGTSTP)
	}
	return all
}
