package cli

import (
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/internal/daemon"
)

// runHanging is a node that is asked to stop and never does.
func runHanging() {
	signals, _ := catchSignals()
	ctx, _ := serveSignals(context.Background(), signals, daemon.New(daemon.Config{}, os.Stderr), nil, func() {})
	fmt.Println("running")
	<-ctx.Done()
	fmt.Println("stopping")
	select {}
}

// TestACommandGetsOneSignalOfTwo gives a run what `timeout` sends: one to the process, one to its group.
func TestACommandGetsOneSignalOfTwo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var r runner
		for i, step := range []struct {
			signal os.Signal
			passed bool
		}{{syscall.SIGTERM, false}, {syscall.SIGTERM, true}, {syscall.SIGINT, false}, {syscall.SIGINT, true}, {syscall.SIGHUP, false}, {syscall.SIGHUP, false},
			{syscall.SIGUSR1, false}, {syscall.SIGUSR1, false}} {
			if got := r.isDuplicate(step.signal); got != step.passed {
				t.Errorf("signal %d, %v: passed on before: %v", i, step.signal, got)
			}
		}
		r.lastSignalAt = r.lastSignalAt.Add(-SignalWindow)
		if r.isDuplicate(syscall.SIGINT) {
			t.Error("a later signal is kept from the command")
		}
	})
}

// TestWhatHangupsSayIsOfSettings keeps the lists of settings to those that there are.
func TestWhatHangupsSayIsOfSettings(t *testing.T) {
	t.Parallel()
	names := slices.Clone(reloaded)
	for _, r := range remembered {
		names = append(names, r.names...)
	}
	for _, name := range names {
		if serveCommand().Flags().Lookup(name) == nil {
			t.Errorf("%s is no flag of serve", name)
		}
	}
}
