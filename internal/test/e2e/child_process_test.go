//go:build e2e

package e2e

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"unsafe"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// envChild passes a task to a child process that runs this test binary. It is set only in processes
// started by a test.
const envChild = "COORDD_E2E_CHILD"

// task describes the work of a child process.
type task struct {
	Program string `json:"-"` // the test binary of a release; empty for this one
	Role    string
	Profile *testenv.Profile
	URLs    string
	Name    string // lock name; for ids, the directory of forged responses
	Owner   string // turns, client-*

	// Hammer, jobs: shared memory; turns: the ledger; ids, flake, client-candidate: the run's
	// directory.
	File   string
	Millis int // hammer: duration; ids: approximate client lifetime
	Number int // ids, flake, jobs: process number

	Binary string   // jobs: path of coordd
	HTTP   []string // jobs: the nodes' addresses

	Actor actorOptions // client-actor
}

// TestChildProcess is not a real test. It is the entry point of the child processes that other
// tests start.
func TestChildProcess(t *testing.T) {
	text := os.Getenv(envChild)
	if text == "" {
		return // not running as a child process
	}
	var k task
	if err := json.Unmarshal([]byte(text), &k); err != nil {
		t.Fatal(err)
	}
	map[string]func(*testing.T){
		"hammer": k.hammer, "holder": k.holdForever, "ids": k.drawIDs, "flake": k.drawFlakes, "jobs": k.doJobs,
		"turns": k.runTurns, "client-candidate": k.runCandidate, "client-jobs": k.runJobCalls,
		"client-actor": k.runActor,
	}[k.Role](t)
}

// child is a process that a test communicates with: either this test binary or a program in another
// language.
type child struct {
	proc   *testenv.Process
	in     io.WriteCloser
	out    *bufio.Scanner
	stdout *os.File         // the pipe that out reads
	err    *strings.Builder // stderr; read it only after wait
}

// connectApp opens a Go client as the ordinary user.
func (k task) connectApp(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	return connectApp(ctx, k.Profile, k.URLs, opts...)
}

// startChild starts a child process that is a client of c. The process is killed when t ends.
func startChild(t *testing.T, c *cluster, k task) *child {
	t.Helper()
	k.Profile, k.URLs = c.Profile, c.NATSURLs()
	text, err := json.Marshal(k)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(cmp.Or(k.Program, "/proc/self/exe"), "-test.run", "^TestChildProcess$", "-test.timeout", "90m")
	cmd.Env = append(os.Environ(), envChild+"="+string(text))
	return startProcess(t, cmd)
}

// startProcess starts a command, which is killed when the test ends.
func startProcess(t *testing.T, cmd *exec.Cmd) *child {
	t.Helper()
	in, err := cmd.StdinPipe()
	testenv.Must(t, err)
	r, w, err := os.Pipe()
	testenv.Must(t, err)
	defer w.Close()
	p := &child{in: in, out: bufio.NewScanner(r), stdout: r, err: new(strings.Builder)}
	// A killed process can leave half a line: unbuffered Python writes each field separately.
	p.out.Split(func(data []byte, _ bool) (int, []byte, error) { return bufio.ScanLines(data, false) })
	cmd.Stdout, cmd.Stderr = w, p.err
	// No process group: a kill fault must hit only this process, not its children.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	// No log file: children start processes too, and a killed child would leave their logs behind.
	p.proc, err = testenv.Launch(cmd, os.DevNull)
	testenv.Must(t, err)
	t.Cleanup(p.kill)
	return p
}

// kill sends SIGKILL unless the process has already exited.
func (p *child) kill() {
	p.proc.Kill()
	p.stdout.Close()
}

// wait waits for the process to exit and discards any unread output.
func (p *child) wait() error {
	defer p.stdout.Close()
	return p.proc.Wait()
}

// finish waits for the process to exit on its own.
func (p *child) finish(t *testing.T) {
	t.Helper()
	var lines []string
	for p.out.Scan() {
		lines = append(lines, p.out.Text())
	}
	if err := p.wait(); err != nil {
		t.Errorf("child process exited with %v:\n%s\n%s", err, strings.Join(lines, "\n"), p.err)
	}
}

// share maps a file, creating it if necessary, as a value shared between processes. Writes survive
// if the writer is killed.
func share[T any](path string) (*T, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var zero T
	size := int64(unsafe.Sizeof(zero))
	if info, err := f.Stat(); err != nil || info.Size() != 0 && info.Size() != size {
		return nil, fmt.Errorf("%s is from a different version of this test (%v): start in an empty directory", path, err)
	}
	if err := f.Truncate(size); err != nil {
		return nil, err
	}
	b, err := syscall.Mmap(int(f.Fd()), 0, int(size), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", path, err)
	}
	return (*T)(unsafe.Pointer(&b[0])), nil
}

// raise atomically raises n to at least least.
func raise(n *atomic.Int64, least int64) {
	for was := n.Load(); was < least && !n.CompareAndSwap(was, least); was = n.Load() {
	}
}
