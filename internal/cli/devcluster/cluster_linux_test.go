package devcluster

import (
	"encoding/json"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
)

// devState is the content of dev.json.
type devState struct {
	Cluster string `json:"cluster"`
	NATSURL string `json:"nats_url"`
	Nodes   []struct {
		Name    string `json:"name"`
		PID     int    `json:"pid"`
		NATSURL string `json:"nats_url"`
		HTTPURL string `json:"http_url"`
		Peer    string `json:"peer"`
		DataDir string `json:"data_dir"`
		Log     string `json:"log"`
	} `json:"nodes"`
}

// devRun is a running `coordd dev` process.
type devRun struct {
	*testenv.Process
	t   *testing.T
	dir string
}

// startDev starts a development cluster. If dir is empty, the cluster uses a temporary directory
// under TMPDIR.
func startDev(t *testing.T, tmp, dir string, args ...string) *devRun {
	t.Helper()
	if dir != "" {
		args = append(args, "--data-dir", dir)
	}
	cmd := exec.Command("coordd", append([]string{"dev"}, args...)...)
	cmd.Env = append(os.Environ(), "TMPDIR="+tmp, "COORDD_NAME=not-for-the-nodes")
	p := testenv.Start(t, cmd)
	// After a kill, the nodes would still write to dir while the test removes it.
	t.Cleanup(func() { _ = p.Stop() })
	return &devRun{p, t, dir}
}

// state waits until the cluster is ready and reads dev.json.
func (d *devRun) state() devState {
	d.t.Helper()
	path := filepath.Join(d.dir, "dev.json")
	if d.dir == "" {
		testenv.Eventually(d.t, "dev to print its data directory", func() bool { return strings.Contains(d.Output(), " (temporary)") })
		_, rest, _ := strings.Cut(d.Output(), "data in ")
		dir, _, _ := strings.Cut(rest, " (temporary)")
		path = filepath.Join(dir, "dev.json")
	}
	var b []byte
	testenv.Eventually(d.t, path, func() bool {
		var err error
		b, err = os.ReadFile(path)
		if err != nil && !d.Running() {
			d.t.Fatal("dev exited")
		}
		return err == nil
	})
	var st devState
	check(d.t, json.Unmarshal(b, &st))
	return st
}

// devPorts returns flags that select free port ranges.
func devPorts(t *testing.T, n int) []string {
	t.Helper()
	port, err := ports.Row(2 * n)
	check(t, err)
	return []string{"--nats-port", strconv.Itoa(port), "--http-port", strconv.Itoa(port + n)}
}

// reservePeerPorts lays out one node in dir on ports of the test's process. The ports that dev picks
// are reserved only until dev exits, so another test could take them before dev runs again.
func reservePeerPorts(t *testing.T, dir string) {
	t.Helper()
	addrs := testenv.Addresses(t, 2)
	layout, err := json.Marshal(Plan{Cluster: clusterName, Dir: dir, Nodes: []*Node{{Name: "n1", Peer: addrs[0], Route: addrs[1]}}})
	check(t, err)
	check(t, os.WriteFile(filepath.Join(dir, "layout.json"), layout, 0o600))
}

func TestDevKeepsItsData(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ports := devPorts(t, 1)
	reservePeerPorts(t, dir)
	var fences []string
	for range 2 {
		d := startDev(t, t.TempDir(), dir, append([]string{"--nodes", "1"}, ports...)...)
		st := d.state()
		out, errOut, code := clitest.Coordd(t, clitest.ClientEnv(st.NATSURL), "lock", "run", "demo", "--ttl", "10m", "--", "sh", "-c", "echo $COORDD_FENCE")
		if code != 0 {
			t.Fatalf("code %d: %s", code, errOut)
		}
		fences = append(fences, out)
		second := startDev(t, t.TempDir(), dir, "--nodes", "1")
		if code := clitest.ExitCode(t, second.Process); code != 1 || !strings.Contains(second.Output(), dir+" is in use by another coordd dev (process "+strconv.Itoa(d.PID())+")") {
			t.Errorf("a second dev: code %d: %s", code, second.Output())
		}
		check(t, d.Signal(syscall.SIGTERM))
		if code := clitest.ExitCode(t, d.Process); code != 0 {
			t.Errorf("code %d:\n%s", code, d.Output())
		}
		if _, err := os.Stat(filepath.Join(dir, "dev.json")); err == nil {
			t.Error("dev.json was not removed")
		}
	}
	if fences[0] != "1\n" || fences[1] != "2\n" {
		t.Errorf("fences %q: the second run lost the state of the first", fences)
	}
	other := startDev(t, t.TempDir(), dir, "--nodes", "3")
	if code := clitest.ExitCode(t, other.Process); code != 2 || !strings.Contains(other.Output(), "contains a cluster of 1 nodes") {
		t.Errorf("different node count: code %d: %s", code, other.Output())
	}
}

func TestDevPorts(t *testing.T) {
	t.Parallel()
	ports := devPorts(t, 1)
	first := startDev(t, t.TempDir(), t.TempDir(), append([]string{"--nodes", "1", "--no-restart"}, ports...)...)
	st := first.state()
	asked := startDev(t, t.TempDir(), t.TempDir(), append([]string{"--nodes", "1"}, ports...)...)
	if code := clitest.ExitCode(t, asked.Process); code != 1 || !strings.Contains(asked.Output(), "--nats-port "+ports[1]+": port "+ports[1]+" is in use") {
		t.Errorf("explicit port in use: code %d: %s", code, asked.Output())
	}
	check(t, syscall.Kill(st.Nodes[0].PID, syscall.SIGKILL))
	testenv.Eventually(t, "the exit to be reported", func() bool { return strings.Contains(first.Output(), "not restarting (--no-restart)") })
}

// TestDevIdentifiesItsOwnNodes starts a node whose ports another dev cluster has bound since the
// free-port check.
func TestDevIdentifiesItsOwnNodes(t *testing.T) {
	t.Parallel()
	flags := devPorts(t, 1)
	startDev(t, t.TempDir(), t.TempDir(), append([]string{"--nodes", "1"}, flags...)...).state()
	out, err := exec.Command("latedev", t.TempDir(), flags[1], flags[3]).CombinedOutput()
	if want := "failed to start n1: --http-listen 127.0.0.1:" + flags[3] + ": address already in use\n"; err == nil || string(out) != want {
		t.Errorf("%v: %q, want %q", err, out, want)
	}
}

func TestDevRejectsOverlappingPorts(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"--nats-port", "31322", "--http-port", "31323"}, {"--nats-port", "31324", "--http-port", "31322"},
		{"--nodes", "1", "--nats-port", "31322", "--http-port", "31322"},
	} {
		_, errOut, code := clitest.Coordd(t, os.Environ(), append([]string{"dev"}, args...)...)
		if code != 2 || !strings.Contains(errOut, "overlap: ") {
			t.Errorf("%v: code %d: %s", args, code, errOut)
		}
	}
	// The search for a free range skips the other range.
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	if got, err := portBlock("nats-port", port, 2, false, port+3, io.Discard); err == nil && Overlap(got, port+3, 2) {
		t.Errorf("block %d of 2 for one flag, %d for the other", got, port+3)
	}
}

func TestDevSweepsOnlyUnusedDirectories(t *testing.T) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	old := time.Now().Add(-time.Hour)
	for _, name := range []string{"coordd-dev-dead", "coordd-dev-used", "coordd-dev-young", "coordd-dev-other"} {
		dir := filepath.Join(tmp, name)
		check(t, os.Mkdir(dir, 0o700))
		if name == "coordd-dev-other" {
			continue // no lock file: not created by dev
		}
		lock, err := lockDirectory(dir)
		check(t, err)
		if name == "coordd-dev-used" {
			defer lock.Close()
		} else if err := lock.Close(); err != nil {
			t.Fatal(err)
		}
		if name != "coordd-dev-young" {
			check(t, os.Chtimes(filepath.Join(dir, lockName), old, old))
		}
	}
	sweepTemporary()
	for name, want := range map[string]bool{"coordd-dev-dead": false, "coordd-dev-used": true, "coordd-dev-young": true, "coordd-dev-other": true} {
		if _, err := os.Stat(filepath.Join(tmp, name)); (err == nil) != want {
			t.Errorf("%s: there %v, want %v", name, err == nil, want)
		}
	}
}
