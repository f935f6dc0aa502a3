//go:build unix

package supervise

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Pool runs many commands, each under its own lock, with one watchdog process and no helper process
// or thread per command. The pool reaps every child of this process, so a process can have only one
// pool and must start no other children while the pool is open.
//
// This process is the subreaper for all commands, so the kernel does not record which command an
// orphan came from. The pool attributes an orphan by its process group or its [EnvRun] variable. An
// orphan with neither is a stray. A stray may belong to any command, so the pool terminates it when
// any command ends.
type Pool struct {
	run            string
	watchdog       *Watchdog
	null           *os.File      // the commands' stdin
	starting       chan struct{} // one element for each command that is starting up
	forks          chan func()   // executed on one thread, to which the parent-death signals are tied
	closed         chan struct{}
	watchdogExited chan struct{}

	// mu is held to start, reap or list children. A child's ID is therefore valid, and the list of
	// children is exact, while mu is held.
	mu     sync.Mutex
	byPID  map[int]*group    // by the ID of the command and its process group
	byRun  map[string]*group // by run ID
	owners map[int]*group    // the attributed children; nil for a child that is not from a command
	last   *childScan
}

// NewPool starts the watchdog, which must be the [WatchdogCommand] of run.
func NewPool(run string, watchdog *exec.Cmd) (*Pool, error) {
	p := &Pool{run: run, starting: make(chan struct{}, 2*runtime.GOMAXPROCS(0)), forks: make(chan func()),
		closed: make(chan struct{}), watchdogExited: make(chan struct{}),
		byPID: make(map[int]*group), byRun: make(map[string]*group), owners: make(map[int]*group)}
	var err error
	if p.null, err = os.Open(os.DevNull); err != nil {
		return nil, err
	}
	becomeSubreaper()
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, unix.SIGCHLD)
	if p.watchdog, err = startWatchdog(watchdog); err != nil {
		signal.Stop(exits)
		return nil, errors.Join(err, p.null.Close())
	}
	// These are the watchdog, and children inherited from a shell that ran `exec coordd`.
	for _, pid := range childLister()(os.Getpid()) {
		p.owners[pid] = nil
	}
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer signal.Stop(exits)
		for {
			select {
			case fork := <-p.forks:
				fork()
			case <-exits:
				p.mu.Lock()
				p.reap()
				p.mu.Unlock()
			case <-p.closed:
				return
			}
		}
	}()
	return p, nil
}

// Close lets the watchdog exit. All calls of Run must have returned.
func (p *Pool) Close() {
	close(p.closed)
	p.watchdog.Release()
	_ = p.null.Close() // nothing was written
}

// WatchdogExited returns a channel that is closed if the watchdog exits. The commands could then
// outlive their locks if this process were stopped.
func (p *Pool) WatchdogExited() <-chan struct{} { return p.watchdogExited }

// Signal sends s to the process group of every command.
func (p *Pool) Signal(s os.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, g := range p.byPID {
		g.forward(s)
	}
}

// Run is like the function [Run], but the command has no input and does not get the terminal. When
// ctx ends, the command's group receives SIGTERM, and SIGKILL after o.Drain or o.Grace. If ctx or
// the lock ends before the command starts, Run returns [context.Canceled].
//
// Run calls env for the command's environment, which must come from [Environ] with the given run.
// It ignores o.Env and o.Watchdog, and does not support o.KeepOnLost or o.KeepDaemons.
func (p *Pool) Run(ctx context.Context, l Hold, o Options, env func(run string) []string) (Result, error) {
	select {
	case p.starting <- struct{}{}:
	case <-ctx.Done():
		return Result{}, context.Canceled
	}
	run := NewRunID()
	g := &group{pool: p, events: make(chan event, 1), session: -1, kill: unix.Kill,
		watchdog: &Watchdog{pipe: p.watchdog.pipe, run: run}}
	defer p.remove(g)
	started := make(chan error, 1)
	p.forks <- func() {
		left := l.Remaining()
		if left <= 0 || ctx.Err() != nil {
			started <- context.Canceled
			return
		}
		// Send the deadline first, in case this process is stopped right after the fork.
		g.watchdog.setRemaining(left)
		o.Env = env(p.run + ":" + run)
		started <- p.start(g, o)
	}
	if err := <-started; err != nil {
		<-p.starting
		return Result{}, err
	}
	go func() {
		awaitStartup(g.pid)
		<-p.starting
	}()
	return g.supervise(l, o, nil, ctx.Done()), nil
}

// startupLimit is how long a busy command counts as starting up.
const startupLimit = 100 * time.Millisecond

// awaitStartup waits until a new process sleeps or exits. Hundreds of commands that start at once
// would otherwise take the CPU from the goroutines that renew their locks.
func awaitStartup(pid int) {
	for limit := time.Now().Add(startupLimit); time.Now().Before(limit); {
		time.Sleep(2 * time.Millisecond)
		if p, _ := readProcess(pid); !p.busy {
			return
		}
	}
}

// start starts g's command. The command stays in this session: Linux gives each session an equal
// share of the CPU (sched(7), "The autogroup feature"), so many sessions would starve this
// process.
func (p *Pool) start(g *group, o Options) error {
	attr := &os.ProcAttr{Env: o.Env, Files: []*os.File{p.null, os.Stdout, os.Stderr}, Sys: ChildAttributes()}
	attr.Sys.Setpgid = true
	p.mu.Lock()
	defer p.mu.Unlock()
	proc, err := startProcess(o, attr)
	if err != nil {
		return err
	}
	g.pid = proc.Pid
	g.watchdog.pgid = g.pid
	g.watchdog.until = 0 // the first check sends the group
	p.byPID[g.pid] = g
	p.byRun[g.watchdog.run] = g
	p.owners[g.pid] = g
	_ = proc.Release() // cannot fail on Unix
	return nil
}

// remove forgets a command whose processes have ended.
func (p *Pool) remove(g *group) {
	p.mu.Lock()
	if p.byPID[g.pid] == g { // a newer command may have the same ID
		delete(p.byPID, g.pid)
	}
	delete(p.byRun, g.watchdog.run)
	p.mu.Unlock()
	g.watchdog.Release()
}

// reap collects the children that have exited. The caller holds p.mu.
func (p *Pool) reap() {
	for {
		var ws unix.WaitStatus
		pid, err := unix.Wait4(-1, &ws, unix.WNOHANG, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if pid <= 0 {
			return
		}
		if g := p.owners[pid]; g != nil && g.pid == pid {
			g.events <- eventOf(ws)
		}
		delete(p.owners, pid)
		if pid == p.watchdog.pid {
			p.watchdog.pid = 0 // a descendant may reuse the ID
			close(p.watchdogExited)
		}
	}
}

// childScan lists the children of this process by command. It is not modified once complete.
type childScan struct {
	began      time.Time
	children   map[*group][]int
	unowned    []int
	childrenOf func(pid int) []int
}

// scanChildren returns a scan that began after the call. Concurrent callers share one, so that
// stopping n commands does not list the children n times.
func (p *Pool) scanChildren() *childScan {
	calledAt := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last != nil && p.last.began.After(calledAt) {
		return p.last
	}
	c := &childScan{began: time.Now(), children: make(map[*group][]int)}
	p.reap()
	c.childrenOf = childLister()
	for _, pid := range c.childrenOf(os.Getpid()) {
		g, known := p.owners[pid]
		if !known {
			g = p.ownerOf(pid)
			if g == nil {
				c.unowned = append(c.unowned, pid)
				continue
			}
			p.owners[pid] = g
		}
		c.children[g] = append(c.children[g], pid)
	}
	p.last = c
	return c
}

// ownerOf returns the command that an orphan came from, or nil. The caller holds p.mu.
func (p *Pool) ownerOf(pid int) *group {
	if pgid, err := unix.Getpgid(pid); err == nil && p.byPID[pgid] != nil {
		return p.byPID[pgid]
	}
	for _, run := range runsOf(pid) {
		if g := p.byRun[run]; g != nil {
			return g
		}
	}
	return nil
}

// descendants returns the processes of g's command, and the strays.
//
// The result can miss a process while others exit, but it is empty only if no process is left.
// Every descendant of a subreaper is, or descends from, one of its children, and a child that exits
// during the scan is still listed.
func (p *Pool) descendants(g *group) []int {
	c := p.scanChildren()
	found := slices.Concat(c.children[g], c.unowned)
	seen := make(map[int]bool)
	for i := 0; i < len(found); i++ {
		for _, pid := range c.childrenOf(found[i]) {
			if child, ok := readProcess(pid); ok && !child.zombie && !seen[pid] {
				seen[pid] = true
				found = append(found, pid)
			}
		}
	}
	return found
}
