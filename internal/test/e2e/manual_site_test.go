//go:build net

package e2e

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// adminHost runs the printed commands and the clients. It runs no node.
const adminHost = "admin"

// standIns are the shell scripts that replace ssh, scp and systemctl. $SITE is the site's
// directory, and $HOST the current host. A host with a directory named disk has that directory
// mounted at /var/lib/coordd. $UNREACHABLE and $INTERRUPT inject faults into ssh.
var standIns = map[string]string{
	// `ip netns exec` also creates a mount namespace, so only the command sees the bind mounts.
	"on-host": `HOST=$1; shift
cd "$SITE/$HOST/root"
umask 022
exec ip netns exec "$HOST" sh -ec '
  for dir in etc usr/local/bin var/lib var/log; do mount -n --bind "../$dir" "/$dir"; done
  if [ -d ../disk ]; then mkdir -p /var/lib/coordd; mount -n --bind ../disk /var/lib/coordd; fi
  exec "$@"' sh env -i SITE="$SITE" HOST="$HOST" HOME="$PWD" \
  PATH="$SITE/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin" "$@"`,

	"ssh": `if [ -n "$INTERRUPT" ]; then
  # The script leads its own process group.
  case $* in $INTERRUPT*) echo "interrupted before ssh $*"; kill -KILL 0 ;; esac
fi
host=$1; shift
if [ "$host" = "$UNREACHABLE" ]; then echo "ssh: connect to host $host: No route to host" >&2; exit 255; fi
exec on-host "$host" sh -c "$*"`,

	"scp": `for target; do :; done
while [ $# -gt 1 ]; do cp "$1" "$SITE/${target%%:*}/root/${target#*:}"; shift; done`,

	"systemctl": `error=$(curl -sS --unix-socket "$SITE/systemd" -d "command=$*" "http://localhost/$HOST")
[ -z "$error" ] || { echo "systemctl $* on $HOST: $error" >&2; exit 1; }`,
}

// site is the set of machines that the manual describes: n1 at 10.0.0.1, n2 at 10.0.0.2 and so on,
// and adminHost. Each machine is a network namespace with its own /etc, /usr/local/bin, /var/lib,
// /var/log and home directory.
type site struct {
	t     *testing.T
	dir   string
	units map[string]*systemdUnit

	shippedTimeouts atomic.Bool                              // disables the longer timeouts for a busy machine
	reloadHook      atomic.Pointer[func(*systemdUnit) error] // if set, replaces `systemctl reload`
}

// newSite creates the machines. The home directory of adminHost resembles a clone after
// `make build`, with binary as bin/coordd.
func newSite(t *testing.T, binary string, nodes ...string) *site {
	t.Helper()
	// The path of t.TempDir is too long for Unix sockets.
	dir, err := os.MkdirTemp("", "")
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, os.RemoveAll(dir)) })
	s := &site{t: t, dir: dir, units: map[string]*systemdUnit{}}
	for name, script := range standIns {
		s.write("bin/"+name, "#!/bin/sh -e\n"+script+"\n", 0o755)
	}

	f := newFabric(t, append(slices.Clone(nodes), adminHost)...)
	for _, host := range f.hosts {
		addr := fmt.Sprintf("10.0.0.%d", f.index(host))
		f.must("ip", "-n", host, "addr", "add", addr+"/32", "dev", "eth0")
		f.must("ip", "-n", host, "route", "replace", "default", "via", f.gateway(host), "src", addr)
		f.must("ip", "route", "add", addr+"/32", "via", f.addr(host))
		for _, d := range []string{"etc", "root", "usr/local/bin", "var/lib", "var/log"} {
			testenv.Must(t, os.MkdirAll(filepath.Join(dir, host, d), 0o755))
			testenv.Must(t, os.Chmod(filepath.Join(dir, host, d), 0o755)) // regardless of the umask
		}
		s.write(host+"/etc/passwd", "root:x:0:0::/root:/bin/sh\n", 0o644)
		s.write(host+"/etc/group", "root:x:0:\n", 0o644)
	}
	for _, host := range nodes {
		u := &systemdUnit{site: s, host: host}
		s.units[host] = u
		t.Cleanup(u.kill)
	}
	s.serveSystemctl()

	// The hosts lack /etc/alternatives, through which Debian links awk.
	awk, err := filepath.EvalSymlinks("/usr/bin/awk")
	testenv.Must(t, err)
	testenv.Must(t, os.Symlink(awk, filepath.Join(dir, "bin/awk")))
	shipped := os.DirFS(filepath.Join(testenv.Root(t), "deploy/systemd"))
	testenv.Must(t, os.CopyFS(filepath.Join(dir, adminHost, "root/deploy/systemd"), shipped))
	s.write(adminHost+"/root/.environment", "export PATH=$HOME/bin:$PATH\n", 0o600)
	s.setBinary(binary)
	return s
}

func readRepoFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(testenv.Root(t), path))
	testenv.Must(t, err)
	return string(text)
}

// write creates a file, given relative to the site's directory.
func (s *site) write(path, text string, mode os.FileMode) {
	s.t.Helper()
	path = filepath.Join(s.dir, path)
	testenv.Must(s.t, os.MkdirAll(filepath.Dir(path), 0o755))
	testenv.Must(s.t, os.WriteFile(path, []byte(text), mode))
}

// setBinary replaces bin/coordd on adminHost, as `make build` does.
func (s *site) setBinary(binary string) {
	s.t.Helper()
	testenv.Must(s.t, system("install", "-D", binary, filepath.Join(s.dir, adminHost, "root/bin/coordd")))
}

// command returns a command that runs as root on a host.
func (s *site) command(host string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.dir, "bin/on-host"), append([]string{host}, args...)...)
	cmd.Env = []string{"SITE=" + s.dir, "PATH=" + os.Getenv("PATH")}
	return cmd
}

// shell runs a script on adminHost, stops at the first failing command, and returns the output.
// Exported variables carry over to the next script, as in one terminal.
func (s *site) shell(script string) (string, error) {
	if !s.shippedTimeouts.Load() {
		script = "export COORDD_TIMEOUT=1m\n" + script
	}
	script = ". ./.environment\n" + script + "\nexport -p > .environment"
	p, err := testenv.Launch(s.command(adminHost, "sh", "-ec", script), filepath.Join(s.dir, "shell.log"))
	if err != nil {
		return "", err
	}
	defer p.Kill()
	err = p.Wait()
	return p.Output(), err
}

// serveSystemctl handles the requests of the systemctl stand-in. An empty response means success.
func (s *site) serveSystemctl() {
	listener, err := net.Listen("unix", filepath.Join(s.dir, "systemd"))
	testenv.Must(s.t, err)
	handle := func(w http.ResponseWriter, r *http.Request) {
		err := errors.New("this host has no coordd service")
		if u := s.units[strings.TrimPrefix(r.URL.Path, "/")]; u != nil {
			command := r.FormValue("command")
			if hook := s.reloadHook.Load(); hook != nil && command == "reload coordd" {
				err = (*hook)(u)
			} else {
				err = u.systemctl(command)
			}
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(handle)}}
	server.Start()
	s.t.Cleanup(server.Close)
}

// systemdUnit stands in for coordd.service on one host. It implements the installed unit file's
// ExecStart and User, StateDirectory and Type=notify, but neither the sandbox nor restarts.
type systemdUnit struct {
	site *site
	host string

	mu     sync.Mutex
	proc   *testenv.Process // latest process; nil before the first start
	notify *net.UnixConn    // the NOTIFY_SOCKET of proc
	ready  chan struct{}    // closed when proc has sent READY=1
}

func (u *systemdUnit) systemctl(command string) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	var steps []func() error
	switch command {
	case "daemon-reload", "enable coordd", "cat coordd":
	case "start --no-block coordd":
		steps = append(steps, u.start)
	case "start coordd":
		steps = append(steps, u.start, u.waitReady)
	case "is-active --quiet coordd":
		steps = append(steps, u.checkActive)
	case "reload coordd":
		steps = append(steps, u.checkActive, u.reload)
	case "restart coordd":
		steps = append(steps, u.stop, u.start, u.waitReady)
	case "stop coordd", "disable --now coordd":
		steps = append(steps, u.stop)
	default:
		return errors.New("the stand-in does not implement this command")
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

var unitSettings = regexp.MustCompile(`(?ms)^ExecStart=([^\n]+)$.*^User=(\w+)$.*^StateDirectory=(\w+)$`)

func (u *systemdUnit) start() error {
	if u.proc != nil && u.proc.Running() {
		return nil
	}
	root := filepath.Join(u.site.dir, u.host)
	unit, err := os.ReadFile(filepath.Join(root, "etc/systemd/system/coordd.service"))
	if err != nil {
		return err
	}
	m := unitSettings.FindStringSubmatch(string(unit))
	if m == nil {
		return errors.New("the unit lacks ExecStart, User or StateDirectory")
	}
	const socket = "/var/lib/notify"
	if err := u.listenForReady(root + socket); err != nil {
		return err
	}
	// A change of user clears the parent-death signal unless setpriv restores it.
	script := fmt.Sprintf(`install -d -m 700 -o %[2]s -g %[2]s /var/lib/%[3]s
cd /var/lib/%[3]s
umask 077
export NOTIFY_SOCKET=%[4]s
exec setpriv --reuid %[2]s --regid %[2]s --clear-groups --pdeathsig keep %[1]s`, m[1], m[2], m[3], socket)
	if !u.site.shippedTimeouts.Load() {
		script = "export COORDD_ELECTION_TIMEOUT_MIN=1s\n" + script
	}
	u.proc, err = testenv.Launch(u.site.command(u.host, "sh", "-ec", script), root+".log")
	return err
}

// listenForReady creates a new notification socket, so that no message of an earlier process counts.
func (u *systemdUnit) listenForReady(path string) error {
	if u.notify != nil {
		_ = u.notify.Close()
		_ = os.Remove(path)
	}
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path})
	if err != nil {
		return err
	}
	ready := make(chan struct{})
	u.notify, u.ready = conn, ready
	go func() {
		markReady := sync.OnceFunc(func() { close(ready) })
		for buf := make([]byte, 4096); ; {
			n, err := conn.Read(buf)
			if err != nil {
				return
			}
			if slices.Contains(strings.Split(string(buf[:n]), "\n"), "READY=1") {
				markReady()
			}
		}
	}()
	return os.Chmod(path, 0o666)
}

func (u *systemdUnit) waitReady() error {
	select {
	case <-u.ready:
		return nil
	case <-u.proc.Done():
		return fmt.Errorf("the node exited with code %d", u.proc.ExitCode())
	case <-time.After(testenv.Timeout):
		return errors.New("timed out waiting for the node to become ready")
	}
}

func (u *systemdUnit) checkActive() error {
	if u.proc == nil || !u.proc.Running() {
		return errors.New("the unit is not active")
	}
	return nil
}

func (u *systemdUnit) reload() error { return u.proc.Signal(syscall.SIGHUP) }

func (u *systemdUnit) stop() error {
	if u.proc == nil || !u.proc.Running() {
		return nil
	}
	return u.proc.Stop()
}

// kill ends the node with SIGKILL, and shows its log if the test has failed.
func (u *systemdUnit) kill() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.notify != nil {
		_ = u.notify.Close()
	}
	if u.proc == nil {
		return
	}
	u.proc.Kill()
	if u.site.t.Failed() {
		u.site.t.Logf("log of %s:\n%s", u.host, u.proc.Tail())
	}
}
