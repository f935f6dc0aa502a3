package cli

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
)

// pty is a terminal with a program on it, and what the program wrote.
type pty struct {
	t       *testing.T
	master  *os.File
	process *testenv.Process

	mu  sync.Mutex
	out bytes.Buffer
}

// onTerminal runs a program as the leader of a session on a terminal of its own.
func onTerminal(t *testing.T, dir string, args ...string) *pty {
	t.Helper()
	// Not blocking, so that closing it ends a read.
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	check(t, err)
	check(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	check(t, err)
	master := os.NewFile(uintptr(fd), "/dev/ptmx")
	slave, err := os.OpenFile("/dev/pts/"+strconv.Itoa(n), os.O_RDWR|syscall.O_NOCTTY, 0)
	check(t, err)
	defer slave.Close()
	t.Cleanup(func() { _ = master.Close() })
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Stdin, cmd.Stdout, cmd.Stderr = slave, slave, slave
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	p := &pty{t: t, master: master, process: testenv.Start(t, cmd)}
	go func() {
		buf := make([]byte, 4096)
		for {
			n, err := master.Read(buf)
			p.mu.Lock()
			p.out.Write(buf[:n])
			p.mu.Unlock()
			if err != nil {
				return // EIO: the last one on the terminal has gone
			}
		}
	}()
	return p
}

func (p *pty) text() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.ReplaceAll(p.out.String(), "\r\n", "\n")
}

func (p *pty) expect(want string) {
	p.t.Helper()
	check(p.t, testenv.Poll(strconv.Quote(want), func() error {
		if text := p.text(); !strings.Contains(text, want) {
			return fmt.Errorf("the terminal shows:\n%s", text)
		}
		return nil
	}))
}

func (p *pty) typeIn(s string) {
	p.t.Helper()
	if _, err := io.WriteString(p.master, s); err != nil {
		p.t.Fatal(err)
	}
}

func (p *pty) code() int {
	p.t.Helper()
	if err := p.process.Wait(); p.process.Running() {
		p.t.Fatalf("%v:\n%s", err, p.text())
	}
	return p.process.ExitCode()
}

func TestOnATerminalTheCommandIsInTheForeground(t *testing.T) {
	t.Parallel()
	p := onTerminal(t, t.TempDir(), "fakelock", "sh", "-c", `echo up; read x; echo "got $x"; read y`)
	p.expect("up\n")
	p.typeIn("hello\n")
	p.expect("got hello\n")
	p.typeIn("\x03") // Ctrl-C reaches the command's group alone
	if code := p.code(); code != 130 {
		t.Errorf("code %d, want 130:\n%s", code, p.text())
	}
}

func TestCtrlZStopsTheRunToo(t *testing.T) {
	t.Parallel()
	p := onTerminal(t, t.TempDir(), "sh", "-c", `set -m
fakelock sh -c 'echo up; read x; echo "got $x"; exit 9'
echo "stopped $?"
fg
echo "ended $?"`)
	p.expect("up\n")
	p.typeIn("\x1a")
	p.expect("stopped 148\n")
	p.typeIn("again\n")
	p.expect("got again\n")
	p.expect("ended 9\n")
}

func TestCtrlZWithoutAShellIsNotTheEnd(t *testing.T) {
	t.Parallel()
	p := onTerminal(t, t.TempDir(), "fakelock", "sh", "-c", `echo up; read x; echo "got $x"`)
	p.expect("up\n")
	p.typeIn("\x1a")
	p.typeIn("still\n")
	p.expect("got still\n")
	if code := p.code(); code != 0 {
		t.Errorf("code %d:\n%s", code, p.text())
	}
}

func TestInAPipelineTheCommandGetsTheTerminalWhenItAsks(t *testing.T) {
	t.Parallel()
	p := onTerminal(t, t.TempDir(), "sh", "-c", `set -m
fakelock sh -c 'echo up >&2; read x; echo "got $x"' | cat
echo ended`)
	p.expect("up\n")
	p.typeIn("hello\n")
	p.expect("got hello\n")
	p.expect("ended\n")
}

func TestAClosedTerminalEndsTheCommand(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := onTerminal(t, dir, "fakelock", "sh", "-c", `echo $$ > pids; echo up; while :; do sleep 0.02; done`)
	p.expect("up\n")
	b, err := os.ReadFile(filepath.Join(dir, "pids"))
	check(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
	check(t, err)
	check(t, p.master.Close())
	p.code()
	if alive(pid) {
		t.Error("the command is left")
	}
}
