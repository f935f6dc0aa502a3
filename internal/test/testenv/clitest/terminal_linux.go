package clitest

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
)

// Terminal is a terminal with a program on it, and what the program wrote.
type Terminal struct {
	t       *testing.T
	Master  *os.File
	Process *testenv.Process

	mu  sync.Mutex
	out bytes.Buffer
}

// OnTerminal runs a program as the leader of a session on a terminal of its own.
func OnTerminal(t *testing.T, dir string, args ...string) *Terminal {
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
	p := &Terminal{t: t, Master: master, Process: testenv.Start(t, cmd)}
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

// Text returns what the terminal shows.
func (p *Terminal) Text() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.ReplaceAll(p.out.String(), "\r\n", "\n")
}

// Expect waits until the terminal shows want.
func (p *Terminal) Expect(want string) {
	p.t.Helper()
	check(p.t, testenv.Poll(strconv.Quote(want), func() error {
		if text := p.Text(); !strings.Contains(text, want) {
			return fmt.Errorf("the terminal shows:\n%s", text)
		}
		return nil
	}))
}

// Type sends s as keyboard input.
func (p *Terminal) Type(s string) {
	p.t.Helper()
	if _, err := io.WriteString(p.Master, s); err != nil {
		p.t.Fatal(err)
	}
}

// Code waits for the program to exit and returns its exit code.
func (p *Terminal) Code() int {
	p.t.Helper()
	if err := p.Process.Wait(); p.Process.Running() {
		p.t.Fatalf("%v:\n%s", err, p.Text())
	}
	return p.Process.ExitCode()
}
