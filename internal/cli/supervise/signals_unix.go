//go:build unix

package cli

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
