package devcluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/pkg/client"
)

const (
	restartDelay = 2 * time.Second
	pollInterval = 20 * time.Millisecond
	// maxAttempts is the maximum number of times to start a node that fails to become ready.
	maxAttempts = 3
)

// supervisor runs the nodes of a plan as child processes.
type supervisor struct {
	plan *Plan
	o    Options
	out  io.Writer // guarded by mu

	pipeR, pipeW *os.File          // the nodes exit when pipeW is closed
	forks        chan func() error // run on one OS thread that outlives the nodes
	ended        chan *child
	wg           sync.WaitGroup

	mu        sync.Mutex
	children  map[string]*child
	stopping  bool
	announced bool
}

// child is one instance of a node's process.
type child struct {
	node     *Node
	cmd      *exec.Cmd
	exited   chan struct{}
	err      error // valid once exited is closed
	attempts int   // consecutive failed starts
	ready    bool  // guarded by supervisor.mu
}

func newSupervisor(plan *Plan, o Options, out io.Writer) (*supervisor, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	s := &supervisor{plan: plan, o: o, out: out, pipeR: r, pipeW: w, forks: make(chan func() error),
		ended: make(chan *child, len(plan.Nodes)), children: make(map[string]*child)}
	// Fork all nodes from one long-lived thread, because Linux sends the parent-death signal when
	// the forking thread exits.
	go func() {
		runtime.LockOSThread()
		for f := range s.forks {
			_ = f() // f reports its own error
		}
	}()
	return s, nil
}

func (s *supervisor) logf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.out, format+"\n", args...)
}

// announce enables node restart messages and calls print.
func (s *supervisor) announce(print func()) {
	s.mu.Lock()
	s.announced = true
	s.mu.Unlock()
	print()
}

// start starts all nodes and waits until each is ready.
func (s *supervisor) start(ctx context.Context) error {
	for _, n := range s.plan.Nodes {
		if err := s.launch(n, 1); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, readyLimit,
		fmt.Errorf("timed out after %v waiting for the nodes to become ready", readyLimit))
	defer cancel()
	for !s.allReady(ctx) {
		select {
		case c := <-s.ended:
			if inUse := s.addressInUse(c); inUse != "" {
				return fmt.Errorf("failed to start %s: %s", c.node.Name, inUse)
			}
			if c.attempts >= maxAttempts || s.o.NoRestart {
				return fmt.Errorf("%s exited before becoming ready (%v); last lines of %s:\n%s",
					c.node.Name, c.err, s.plan.logPath(c.node), s.logTail(c.node))
			}
			s.restart(ctx, c)
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return context.Cause(ctx)
			}
			return nil
		case <-time.After(pollInterval):
		}
	}
	return nil
}

// supervise restarts nodes that exit, until ctx is done.
func (s *supervisor) supervise(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case c := <-s.ended:
			if s.o.NoRestart {
				s.logf("%s (pid %d) exited: %v; not restarting (--no-restart)", c.node.Name, c.cmd.Process.Pid, c.err)
				continue
			}
			s.restart(ctx, c)
		}
	}
}

// restart restarts a node in the background after restartDelay.
func (s *supervisor) restart(ctx context.Context, c *child) {
	s.logf("%s (pid %d) exited: %s; restarting in %v",
		c.node.Name, c.cmd.Process.Pid, cmp.Or(s.addressInUse(c), c.err.Error()), restartDelay)
	attempts := c.attempts + 1
	s.mu.Lock()
	if c.ready {
		attempts = 1
	}
	s.mu.Unlock()
	s.wg.Go(func() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(restartDelay):
		}
		if err := s.launch(c.node, attempts); err != nil {
			s.logf("failed to restart %s: %v", c.node.Name, err)
			return
		}
		s.mu.Lock()
		restarted, announced := s.children[c.node.Name], s.announced
		s.mu.Unlock()
		if restarted == nil || !announced {
			return
		}
		if err := s.writeState(); err != nil {
			s.logf("failed to write dev.json: %v", err)
		}
		for !s.isReady(ctx, restarted) {
			select {
			case <-ctx.Done():
				return
			case <-restarted.exited:
				return // supervise reports the exit
			case <-time.After(pollInterval):
			}
		}
		s.logf("%s is ready again (pid %d)", c.node.Name, restarted.cmd.Process.Pid)
	})
}

// launch starts a node's process.
func (s *supervisor) launch(n *Node, attempts int) error {
	log, err := os.OpenFile(s.plan.logPath(n), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd, err := supervise.SelfCommand(s.arguments(n)...)
	if err != nil {
		return err
	}
	cmd.Env = childEnv()
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.ExtraFiles = []*os.File{s.pipeR}
	cmd.SysProcAttr = supervise.ChildAttributes()
	cmd.SysProcAttr.Setpgid = true
	c := &child{node: n, cmd: cmd, exited: make(chan struct{}), attempts: attempts}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return nil
	}
	started := make(chan error, 1)
	s.forks <- func() error { err := cmd.Start(); started <- err; return err }
	if err := <-started; err != nil {
		return fmt.Errorf("failed to start %s: %w", n.Name, err)
	}
	s.children[n.Name] = c
	s.wg.Go(func() {
		if c.err = cmd.Wait(); c.err == nil {
			c.err = errors.New("exit status 0")
		}
		close(c.exited)
		s.ended <- c
	})
	return nil
}

// arguments returns a node's `coordd serve` command line. The parent pipe is file descriptor 3.
func (s *supervisor) arguments(n *Node) []string {
	args := []string{"serve", "--parent-fd", "3", "--name", n.Name, "--cluster", s.plan.Cluster,
		"--data-dir", s.plan.dataDir(n), "--peer-listen", n.Peer,
		"--nats-listen", fmt.Sprintf("127.0.0.1:%d", n.NATSPort), "--http-listen",
		fmt.Sprintf("127.0.0.1:%d", n.HTTPPort), "--log-level", s.o.LogLevel, "--peer-transport", s.o.Transport}
	if len(s.plan.Nodes) == 1 {
		return args
	}
	var peers, routes []string
	for _, p := range s.plan.Nodes {
		peers = append(peers, p.Name+"="+p.Peer)
		if p != n {
			routes = append(routes, p.Route)
		}
	}
	return append(args, "--peers", strings.Join(peers, ","), "--nats-cluster-listen", n.Route,
		"--nats-routes", strings.Join(routes, ","))
}

func (s *supervisor) allReady(ctx context.Context) bool {
	s.mu.Lock()
	children := make([]*child, 0, len(s.children))
	for _, c := range s.children {
		children = append(children, c)
	}
	s.mu.Unlock()
	for _, c := range children {
		if !s.isReady(ctx, c) {
			return false
		}
	}
	return true
}

// isReady probes a node's readiness. A positive result is cached.
func (s *supervisor) isReady(ctx context.Context, c *child) bool {
	s.mu.Lock()
	ready := c.ready
	s.mu.Unlock()
	if ready {
		return true
	}
	select {
	case <-c.exited:
		return false
	default:
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.node.HTTPURL()+"/readyz", nil)
	if err != nil {
		return false
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	_, _ = io.Copy(io.Discard, resp.Body) // drain to reuse the connection
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return false
	}
	// Another process, such as a second dev cluster, may have bound the port first.
	if pid, err := listenerPID(ctx, c.node); err != nil || pid != c.cmd.Process.Pid {
		return false
	}
	s.mu.Lock()
	c.ready = true
	s.mu.Unlock()
	return true
}

// listenerPID returns the PID of the process that serves the node's NATS port.
func listenerPID(ctx context.Context, n *Node) (int, error) {
	cl, err := client.Connect(ctx, n.NATSURL(), client.WithTimeout(time.Second))
	if err != nil {
		return 0, err
	}
	defer func() { go cl.Close() }() // a hung node must not block the caller
	st, err := cl.Operator().Node(ctx, n.Name)
	return int(st.GetPid()), err
}

func (s *supervisor) pids() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	pids := make(map[string]int)
	for name, c := range s.children {
		pids[name] = c.cmd.Process.Pid
	}
	return pids
}

// writeState writes dev.json, which lists the nodes' addresses and PIDs for other programs.
func (s *supervisor) writeState() error {
	type node struct {
		Name    string `json:"name"`
		PID     int    `json:"pid"`
		NATSURL string `json:"nats_url"`
		HTTPURL string `json:"http_url"`
		Peer    string `json:"peer"`
		DataDir string `json:"data_dir"`
		Log     string `json:"log"`
	}
	doc := struct {
		Cluster string `json:"cluster"`
		NATSURL string `json:"nats_url"`
		Nodes   []node `json:"nodes"`
	}{Cluster: s.plan.Cluster, NATSURL: s.plan.NATSURLs()}
	pids := s.pids()
	for _, n := range s.plan.Nodes {
		doc.Nodes = append(doc.Nodes,
			node{n.Name, pids[n.Name], n.NATSURL(), n.HTTPURL(), n.Peer, s.plan.dataDir(n), s.plan.logPath(n)})
	}
	b, err := json.MarshalIndent(doc, "", "  ")
	if err != nil {
		return err
	}
	return files.WriteFile(filepath.Join(s.plan.Dir, "dev.json"), append(b, '\n'), 0o600)
}

// addressInUse returns a node's error message if the node exited because an address was in use, and
// "" otherwise.
func (s *supervisor) addressInUse(c *child) string {
	tail := s.logTail(c.node)
	last := tail[strings.LastIndexByte(tail, '\n')+1:]
	if !strings.Contains(last, syscall.EADDRINUSE.Error()) {
		return ""
	}
	return strings.TrimPrefix(last, "coordd: ")
}

// logTail returns the last lines of a node's log.
func (s *supervisor) logTail(n *Node) string {
	b, err := os.ReadFile(s.plan.logPath(n))
	if err != nil {
		return err.Error()
	}
	lines := bytes.Split(bytes.TrimSpace(b), []byte("\n"))
	return string(bytes.Join(lines[max(0, len(lines)-5):], []byte("\n")))
}

// stop shuts down all nodes, kills those still running after limit, and waits for them to exit.
func (s *supervisor) stop(limit time.Duration) {
	s.mu.Lock()
	s.stopping = true
	children := make([]*child, 0, len(s.children))
	for _, c := range s.children {
		children = append(children, c)
	}
	s.mu.Unlock()
	for _, c := range children {
		_ = c.cmd.Process.Signal(syscall.SIGTERM) // may have exited already
	}
	timeout := time.After(limit)
	for _, c := range children {
		select {
		case <-c.exited:
			continue
		case <-timeout:
			timeout = firedTimer
		}
		_ = syscall.Kill(-c.cmd.Process.Pid, syscall.SIGKILL)
		<-c.exited
	}
	go func() { // drain the remaining exit notifications
		for range s.ended {
		}
	}()
	s.wg.Wait()
	close(s.ended)
	close(s.forks)
	_ = s.pipeW.Close()
	_ = s.pipeR.Close()
}

// firedTimer acts as a timer that has already fired.
var firedTimer = func() <-chan time.Time {
	c := make(chan time.Time)
	close(c)
	return c
}()

// childEnv returns the environment for node processes. It omits COORDD_ variables, which apply only
// to this process.
func childEnv() []string {
	var env []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "COORDD_") {
			env = append(env, e)
		}
	}
	return env
}
