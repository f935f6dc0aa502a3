package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// SignalWindow is how long signals that ask for an end count as one. `timeout`, supervisors and terminals send one to the process and another one
// to its group.
const SignalWindow = time.Second

// StopRequest tells whoever asks again for an end from who asked once, by several signals.
type StopRequest struct{ since time.Time }

// Repeated is told of each signal, and reports whether it is another wish than the first.
func (w *StopRequest) Repeated() bool {
	if w.since.IsZero() {
		w.since = time.Now()
		return false
	}
	return time.Since(w.since) >= SignalWindow
}

// IsStopSignal tells the signals that ask a process to end from those that tell it something.
func IsStopSignal(s os.Signal) bool {
	return s == syscall.SIGINT || s == syscall.SIGTERM || s == syscall.SIGHUP || s == syscall.SIGQUIT
}

// ExitBy ends the process as one that a signal ended.
func ExitBy(s os.Signal) { os.Exit(128 + int(s.(syscall.Signal))) }

// SignalError is the cause with which a signal ends the context of a command.
type SignalError syscall.Signal

func (s SignalError) Error() string { return syscall.Signal(s).String() }

// InterruptContext returns a context that the first INT or TERM ends. A second wish ends the process, which may hang in what knows no context,
// unless the command deals with signals itself.
func InterruptContext(own bool) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(context.Background())
	sigs, done := make(chan os.Signal, 4), make(chan struct{})
	signal.Notify(sigs, NotIgnored(os.Interrupt, syscall.SIGTERM)...)
	go func() {
		for w := (StopRequest{}); ; {
			select {
			case s := <-sigs:
				if w.Repeated() && !own {
					ExitBy(s)
				}
				cancel(SignalError(s.(syscall.Signal)))
			case <-done:
				return
			}
		}
	}()
	return ctx, func() {
		signal.Stop(sigs)
		close(done)
		cancel(context.Canceled)
	}
}

// ExitOnSignal has the first INT or TERM end the process until the returned function is called: while it waits for what somebody types, when
// nothing has begun yet.
func ExitOnSignal() (stop func()) {
	sigs, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(sigs, NotIgnored(os.Interrupt, syscall.SIGTERM)...)
	go func() {
		select {
		case s := <-sigs:
			ExitBy(s)
		case <-done:
		}
	}()
	return func() {
		signal.Stop(sigs)
		close(done)
	}
}
