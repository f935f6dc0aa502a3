//go:build net

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
)

// envInside is set in a re-executed test binary, which has its own namespaces.
const envInside = "COORDD_NET_INSIDE"

// TestMain runs the tests in a second process with its own network and mount namespaces. Everything
// created there, including named namespaces, disappears when its last process exits for any reason.
// Nothing is visible outside, and concurrent runs do not interfere.
func TestMain(m *testing.M) {
	var code int
	var err error
	switch {
	case os.Getenv(envInside) == "":
		code, err = reexecInNamespaces()
	default:
		if err = enter(); err == nil {
			code = m.Run()
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "test-net:", err)
		code = 1
	}
	os.Exit(code)
}

// needs returns an error if this host lacks a prerequisite of the suite.
func needs() error {
	if os.Geteuid() != 0 {
		return errors.New("network namespaces need root")
	}
	for tool, pkg := range map[string]string{"ip": "iproute2", "tc": "iproute2", "nft": "nftables"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("%s is missing (Debian: apt-get install %s)", tool, pkg)
		}
	}
	return nil
}

// reexecInNamespaces re-executes this program in new namespaces. It cleans up even when
// interrupted; the inner process and the nodes die with their parents.
func reexecInNamespaces() (int, error) {
	if err := needs(); err != nil {
		return 1, err
	}
	dir, err := os.MkdirTemp("", "coordd-net-")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	// The inner process builds its programs without a network, so download any missing modules here.
	if err := system("go", "list", "-deps", testenv.Coordd, natsServerPackage); err != nil {
		return 1, err
	}
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	runtime.LockOSThread() // the inner process dies with the thread that started it
	inner := inNamespaces(dir, os.Args[1:]...)
	inner.Stdin, inner.Stdout, inner.Stderr = os.Stdin, os.Stdout, os.Stderr
	p, err := testenv.Launch(inner, os.DevNull)
	if err != nil {
		return 1, fmt.Errorf("a network namespace: %w", err)
	}
	select {
	case <-p.Done():
		err = p.Wait()
	case s := <-interrupted:
		p.Kill()
		return 1, fmt.Errorf("interrupted by %s; cleanup is complete", s)
	}
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return max(exit.ExitCode(), 1), nil
	}
	return 0, err
}

// inNamespaces returns a command that runs this program in new namespaces, with its files in dir.
func inNamespaces(dir string, args ...string) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Env = append(os.Environ(), envInside+"=yes", "TMPDIR="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// enter mounts a private /run for named namespaces and checks that the kernel has the required
// features.
func enter() error {
	if err := unix.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil {
		return fmt.Errorf("failed to mount a private /run: %w", err)
	}
	for _, c := range [][]string{
		{"ip", "link", "set", "lo", "up"},
		{"nft", "add table ip probe; add chain ip probe c { type filter hook forward priority 0; }; " +
			"add rule ip probe c numgen random mod 10 < 3 drop; add rule ip probe c meta l4proto tcp reject with tcp reset; delete table ip probe"},
		{"ip", "link", "add", "probe0", "type", "veth", "peer", "name", "probe1"},
		{"tc", "qdisc", "add", "dev", "probe0", "root", "tbf", "rate", "1mbit", "burst", "16k", "latency", "100ms"},
		{"ip", "link", "del", "probe0"},
	} {
		if err := system(c[0], c[1:]...); err != nil {
			return fmt.Errorf("the kernel lacks a required feature: %w", err)
		}
	}
	return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o644)
}
