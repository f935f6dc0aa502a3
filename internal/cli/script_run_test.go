package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
)

// runningCommand is a background command of a script.
type runningCommand struct {
	*testenv.Process
	stdin io.WriteCloser // set by start -type
}

// scriptCommands maps a script and a name to a background command.
var scriptCommands sync.Map

func runningIn(ts *testscript.TestScript, name string) *runningCommand {
	v, ok := scriptCommands.Load([2]any{ts, name})
	if !ok {
		ts.Fatalf("no background command named %s", name)
	}
	return v.(*runningCommand)
}

// scriptStart runs a command in the background: start [-type] NAME COMMAND ARG... Its output goes
// to NAME.out and NAME.err. With -type, the script provides its input.
func scriptStart(ts *testscript.TestScript, neg bool, args []string) {
	typed := len(args) > 0 && args[0] == "-type"
	if typed {
		args = args[1:]
	}
	if neg || len(args) < 2 {
		ts.Fatalf("usage: start [-type] NAME COMMAND ARG...")
	}
	out, err := os.Create(ts.MkAbs(args[0] + ".out"))
	ts.Check(err)
	defer out.Close()
	log := ts.MkAbs(args[0] + ".err")
	ts.Check(os.RemoveAll(log)) // a script may reuse a name
	cmd := commandIn(ts, args[1:], "COORDD_NATS_URL", "COORDD_TIMEOUT", "COORDD_TTL")
	cmd.Stdout = out
	// Isolate from the job control of the shell that runs the tests.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	r := &runningCommand{}
	if typed {
		r.stdin, err = cmd.StdinPipe()
		ts.Check(err)
	}
	r.Process, err = testenv.Launch(cmd, log)
	ts.Check(err)
	ts.Defer(r.Kill)
	scriptCommands.Store([2]any{ts, args[0]}, r)
}

// scriptType writes text with Go escapes to the stdin of a background command: type NAME 'yes\n'
func scriptType(ts *testscript.TestScript, _ bool, args []string) {
	text, err := strconv.Unquote(`"` + args[1] + `"`)
	ts.Check(err)
	_, err = io.WriteString(runningIn(ts, args[0]).stdin, text)
	ts.Check(err)
}

// scriptSend signals a background command: send NAME TERM... With -again, it repeats the signal
// until the command exits.
func scriptSend(ts *testscript.TestScript, _ bool, args []string) {
	again := args[0] == "-again"
	if again {
		args = args[1:]
	}
	r := runningIn(ts, args[0])
	for i, name := range args[1:] {
		sig := unix.SignalNum("SIG" + name)
		if sig == 0 {
			ts.Fatalf("no signal %s", name)
		}
		err := r.Signal(sig)
		if i > 0 && errors.Is(err, os.ErrProcessDone) {
			return // an earlier signal has ended the command, and `ended` checks its exit code
		}
		ts.Check(err)
		if again {
			ts.Check(testenv.Poll(args[0]+" to exit", func() error {
				// Signals within SignalWindow count as one. A signal that arrives after the command
				// has removed its handlers would replace the exit code, so send no more than
				// necessary.
				select {
				case <-r.Done():
					return nil
				case <-time.After(2 * supervise.SignalWindow):
					_ = r.Signal(sig) // the process may have exited
					return errors.New("the process is running")
				}
			}))
			return
		}
	}
}

// scriptEnded waits for a background command and checks its exit code, which is 128+n for signal n:
// ended NAME CODE
func scriptEnded(ts *testscript.TestScript, _ bool, args []string) {
	r := runningIn(ts, args[0])
	if err := r.Wait(); r.Running() {
		ts.Fatalf("%v:\n%s", err, r.Output())
	}
	ws := r.Cmd.ProcessState.Sys().(syscall.WaitStatus)
	code := ws.ExitStatus()
	if ws.Signaled() {
		code = 128 + int(ws.Signal())
	}
	if want, err := strconv.Atoi(args[1]); err != nil || code != want {
		ts.Fatalf("%s exited with code %d, want %s:\n%s", args[0], code, args[1], r.Output())
	}
}

// scriptLines waits until a file has at least N lines: lines FILE N
func scriptLines(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.Atoi(args[1])
	ts.Check(err)
	ts.Check(testenv.Poll(args[1]+" lines in "+args[0], func() error {
		b, err := os.ReadFile(ts.MkAbs(args[0]))
		if err == nil && strings.Count(string(b), "\n") < want {
			err = fmt.Errorf("the file contains %q", b)
		}
		return err
	}))
}

// scriptGone waits until all processes whose PIDs are in a file have exited: gone FILE
func scriptGone(ts *testscript.TestScript, _ bool, args []string) {
	ts.Check(testenv.Poll("the processes in "+args[0]+" to exit", func() error {
		left, err := livingIn(ts.MkAbs(args[0]))
		ts.Check(err)
		if len(left) > 0 {
			return fmt.Errorf("%v are running", left)
		}
		return nil
	}))
}

// livingIn returns the PIDs in a file whose processes are running. The file must contain at least
// one PID.
func livingIn(file string) (left []int, err error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	fields := strings.Fields(string(b))
	if len(fields) == 0 {
		return nil, fmt.Errorf("%s is empty", file)
	}
	for _, f := range fields {
		pid, err := strconv.Atoi(f)
		if err != nil {
			return nil, err
		}
		if clitest.Alive(pid) {
			left = append(left, pid)
		}
	}
	return left, nil
}

// runLiving implements the program `living FILE`, which prints the result of livingIn.
func runLiving() {
	left, err := livingIn(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	for _, pid := range left {
		fmt.Println(pid)
	}
}
