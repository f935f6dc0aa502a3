//go:build pods && linux

package helmtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"golang.org/x/sys/unix"
)

const (
	// envBinary is set in a test process that has its own namespaces, and names the image's binary.
	envBinary = "PODS_TEST_BINARY"
	// envReleasedImage names the image of a release, and envReleasedBinary that image's binary.
	envReleasedImage  = "PODS_TEST_RELEASED_IMAGE"
	envReleasedBinary = "PODS_TEST_RELEASED_BINARY"
	// envContainer holds a containerConfig, and makes the test binary act as a container runtime.
	envContainer = "PODS_TEST_CONTAINER"
)

// isolate reruns the test in new network, mount and PID namespaces, and returns false. In that
// process it returns true. All pods, links and mounts disappear when that process exits. env is
// added to its environment.
func isolate(t *testing.T, env ...string) bool {
	if os.Getenv(envBinary) != "" {
		testenv.Must(t, errors.Join(
			unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""),
			unix.Mount("proc", "/proc", "proc", 0, ""),
			unix.Mount("tmpfs", "/run", "tmpfs", 0, "mode=0755")))
		return true
	}
	if os.Geteuid() != 0 {
		t.Fatal("the pod tests require root")
	}
	binary := testenv.Program{Package: testenv.Coordd, Dir: testenv.Root(t), Env: []string{"CGO_ENABLED=0"}}.Build(t)
	t.Parallel()
	pattern := "^" + strings.ReplaceAll(t.Name(), "/", "$/^") + "$" // one expression for each level
	cmd := exec.Command("/proc/self/exe", "-test.v", "-test.timeout=12m", "-test.run="+pattern)
	cmd.Env = append(os.Environ(), envBinary+"="+binary)
	cmd.Env = append(cmd.Env, env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID,
		Pdeathsig:  unix.SIGKILL,
	}
	out, err := cmd.CombinedOutput()
	t.Logf("output:\n%s", out)
	testenv.Must(t, err)
	return false
}

// ip runs commands of iproute2, one per line.
func ip(netns, format string, args ...any) error {
	cmd := exec.Command("ip", "-batch", "-")
	if netns != "" {
		cmd = exec.Command("ip", "-netns", netns, "-batch", "-")
	}
	cmd.Stdin = strings.NewReader(fmt.Sprintf(format, args...) + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", fmt.Sprintf(format, args...), err, out)
	}
	return nil
}

type bindMount struct {
	Source, Target string
	ReadOnly       bool
}

// containerConfig is what the container runtime needs to start one process.
type containerConfig struct {
	Root, Netns, Hostname string
	Mounts                []bindMount
	ReadOnlyRoot          bool
	NoNewPrivileges       bool
	DropCapabilities      bool
	UID, GID              int
	Groups                []int
	Argv, Env             []string
}

// command returns a command that runs the container as PID 1 of new namespaces.
func (c containerConfig) command() *exec.Cmd {
	config, _ := json.Marshal(c) // cannot fail for these field types
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = []string{envContainer + "=" + string(config)}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWUTS}
	return cmd
}

func init() {
	config := os.Getenv(envContainer)
	if config == "" {
		return
	}
	var c containerConfig
	err := json.Unmarshal([]byte(config), &c)
	if err == nil {
		err = c.enter()
	}
	fmt.Fprintln(os.Stderr, "failed to start the container:", err)
	os.Exit(128)
}

// enter replaces this process with the container's. It returns only on failure.
func (c containerConfig) enter() error {
	runtime.LockOSThread() // setns and prctl apply to the thread that calls exec
	netns, err := unix.Open("/run/netns/"+c.Netns, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	in := func(path string) string { return filepath.Join(c.Root, path) }
	if err := unix.Mount("tmpfs", c.Root, "tmpfs", 0, "mode=0755"); err != nil {
		return err
	}
	errs := []error{
		unix.Setns(netns, unix.CLONE_NEWNET), unix.Sethostname([]byte(c.Hostname)),
		os.Mkdir(in("proc"), 0o555), unix.Mount("proc", in("proc"), "proc", 0, ""),
		os.Mkdir(in("etc"), 0o755), os.Symlink("dns/hosts", in("etc/hosts")), os.Symlink("dns/resolv.conf", in("etc/resolv.conf")),
		os.MkdirAll(in(imageDataDir), 0o755), os.Chown(in(imageDataDir), imageUser, imageUser),
	}
	for _, m := range c.Mounts {
		target := in(m.Target)
		if info, err := os.Stat(m.Source); err == nil && info.IsDir() {
			errs = append(errs, os.MkdirAll(target, 0o755))
		} else {
			errs = append(errs, os.MkdirAll(filepath.Dir(target), 0o755), os.WriteFile(target, nil, 0o644))
		}
		errs = append(errs, unix.Mount(m.Source, target, "", unix.MS_BIND, ""))
		if m.ReadOnly {
			errs = append(errs, remountReadOnly(target))
		}
	}
	if c.ReadOnlyRoot {
		errs = append(errs, remountReadOnly(c.Root))
	}
	if c.NoNewPrivileges {
		errs = append(errs, unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	}
	// The kernel rejects the first number past its last capability.
	for n := uintptr(0); c.DropCapabilities && unix.Prctl(unix.PR_CAPBSET_DROP, n, 0, 0, 0) == nil; {
		n++
	}
	errs = append(errs, unix.Chroot(c.Root), unix.Chdir("/"),
		syscall.Setgroups(c.Groups), syscall.Setgid(c.GID), syscall.Setuid(c.UID), os.Setenv("PATH", imagePath))
	program, err := exec.LookPath(c.Argv[0])
	if err := errors.Join(append(errs, err)...); err != nil {
		return err
	}
	return unix.Exec(program, c.Argv, c.Env)
}

func remountReadOnly(path string) error {
	return unix.Mount("", path, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")
}
