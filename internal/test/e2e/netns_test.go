//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// envNetns is set in a process that has its own network namespace.
const envNetns = "COORDD_E2E_ALONE"

// runInNetns reruns a test in a process with its own network and mount namespaces, where dropped
// packets and mounts affect no other process. The namespaces and their rules disappear with the
// process. It returns false if root or nft is unavailable, or if this is that process.
func runInNetns(t *testing.T) bool {
	t.Helper()
	if _, err := exec.LookPath("nft"); err != nil || os.Geteuid() != 0 || os.Getenv(envNetns) != "" {
		return false
	}
	cmd := exec.Command("/proc/self/exe", append(os.Args[1:], "-test.run", "^"+t.Name()+"$")...)
	cmd.Env = append(os.Environ(), envNetns+"=yes")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL,
		Unshareflags: syscall.CLONE_NEWNS, // unlike Cloneflags, also makes all mounts private
	}
	p, err := testenv.Launch(cmd, os.DevNull)
	if err != nil {
		t.Logf("failed to create a network namespace: %v", err)
		return false
	}
	<-p.Done() // the whole test may take longer than Wait allows
	if err := p.Wait(); err != nil {
		t.Errorf("the test failed in its network namespace: %v", err)
	}
	return true
}

// inNetns reports whether this process has its own network namespace, and if so brings up its
// loopback.
func inNetns(t *testing.T) bool {
	t.Helper()
	if os.Getenv(envNetns) == "" {
		return false
	}
	must(t, "ip", "link", "set", "lo", "up")
	return true
}

// dropPackets makes the kernel drop a percentage of the packets to and from the nodes' peer ports
// until the test ends.
func (c *cluster) dropPackets(percent int) {
	c.t.Helper()
	var ports []string
	for _, nd := range c.Members {
		at := nd.Peer
		ports = append(ports, at[strings.LastIndex(at, ":")+1:])
	}
	rules := "add table ip lossy; add chain ip lossy in { type filter hook input priority 0; }"
	for _, side := range []string{"dport", "sport"} {
		rules += fmt.Sprintf("; add rule ip lossy in meta l4proto { tcp, udp } th %s { %s } numgen random mod 100 < %d drop", side, strings.Join(ports, ", "), percent)
	}
	must(c.t, "nft", rules)
	c.t.Cleanup(func() { must(c.t, "nft", "delete table ip lossy") })
}

func must(t *testing.T, name string, args ...string) {
	t.Helper()
	if err := system(name, args...); err != nil {
		t.Fatal(err)
	}
}
