//go:build e2e

package e2e

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// Client and clock faults. Node and message faults are named elsewhere.
const (
	clientKilled    = "clients killed (-9)"
	clientInDraw    = "clients killed (-9) in the middle of drawing"
	clientStopped   = "clients stopped (SIGSTOP)"
	clientClockAhd  = "clients' clocks stepped forward"
	clientClockBack = "clients' clocks stepped back"
	nodeClockAhd    = "nodes' clocks stepped forward"
	nodeClockBack   = "nodes' clocks stepped back"
)

var idFaults = []string{leaderKilled, leaderStopped, followerKilled, clientKilled, clientInDraw, clientStopped, clientClockAhd, clientClockBack,
	nodeClockAhd, nodeClockBack}

const (
	nodeFaultEvery  = time.Second
	clientKillEvery = 800 * time.Millisecond
	clientStopEvery = 300 * time.Millisecond
	clientStopMost  = 4 * time.Second
	clockStepEvery  = 100 * time.Millisecond
	// drawWait is how long to wait for a process to start generating IDs before killing it.
	drawWait = time.Second
	// clientAhead and nodeAhead bound the clock offsets. A node whose clock is an hour ahead does
	// not lease workers.
	clientAhead, nodeAhead = 3 * time.Hour, 20 * time.Minute
)

// missingFaults returns the fault kinds that have not occurred in any run so far.
func (r *idRun) missingFaults() (missing []string) {
	if !r.cfg.faults {
		return nil
	}
	r.mu.Lock()
	for _, kind := range idFaults {
		if r.state.Faults[kind] == 0 {
			missing = append(missing, kind)
		}
	}
	r.mu.Unlock()
	for kind, n := range r.wireFaults() {
		if n == 0 && kind != replyForged {
			missing = append(missing, wireFaultNames[kind])
		}
	}
	return missing
}

// wireFaults counts the message faults of all runs.
func (r *idRun) wireFaults() (sum [wireFaults]int64) {
	for p := range r.g.clients {
		for kind := range sum {
			sum[kind] += r.g.clients[p].faults[kind].Load()
		}
	}
	return sum
}

// breakNodes injects node faults one at a time and leaves all nodes running.
func (r *idRun) breakNodes(ctx context.Context, rnd *rand.Rand) {
	for pause(ctx, nodeFaultEvery); ctx.Err() == nil; pause(ctx, nodeFaultEvery) {
		what, err := r.c.breakNode(rnd)
		if err != nil {
			r.t.Error(err)
			return
		}
		r.count(what)
	}
}

// killClients kills and replaces client processes, half of them while they are generating IDs.
func (r *idRun) killClients(ctx context.Context, rnd *rand.Rand) {
	for {
		pause(ctx, clientKillEvery/2+time.Duration(rnd.Int64N(int64(clientKillEvery))))
		if ctx.Err() != nil {
			return
		}
		p, kind := r.clients[rnd.IntN(len(r.clients))], clientKilled
		if rnd.IntN(2) == 0 && p.waitForDraw(drawWait) {
			kind = clientInDraw
		}
		r.count(kind)
		p.kill()
		p.start()
	}
}

// stopClients pauses client processes, sometimes for longer than their leases.
func (r *idRun) stopClients(ctx context.Context, rnd *rand.Rand) {
	for {
		pause(ctx, clientStopEvery/2+time.Duration(rnd.Int64N(int64(clientStopEvery))))
		if ctx.Err() != nil {
			return
		}
		p := r.clients[rnd.IntN(len(r.clients))]
		r.count(clientStopped)
		stopped := p.stop()
		pause(context.Background(), 50*time.Millisecond+time.Duration(rnd.Int64N(int64(clientStopMost))))
		stopped()
	}
}

// stepClocks steps the wall clocks of clients and nodes forward and backward.
func (r *idRun) stepClocks(ctx context.Context, rnd *rand.Rand) {
	for n := 0; ctx.Err() == nil; n++ {
		pause(ctx, clockStepEvery)
		wall, most, ahead, back := &r.g.clients[rnd.IntN(idProcesses)].ahead, clientAhead, clientClockAhd, clientClockBack
		if n%10 == 0 {
			wall, most, ahead, back = r.walls[rnd.IntN(len(r.walls))], nodeAhead, nodeClockAhd, nodeClockBack
		}
		if wall.Load() < r.step(wall, most, rnd) {
			r.count(ahead)
		} else {
			r.count(back)
		}
	}
}

// step moves a clock by between a millisecond and its maximum offset, and returns the new offset.
func (r *idRun) step(wall *atomic.Int64, most time.Duration, rnd *rand.Rand) int64 {
	size := int64(time.Millisecond)
	for size < int64(most) && rnd.IntN(8) > 0 {
		size *= 4
	}
	to := wall.Load() + rnd.Int64N(2*size+1) - size
	to = min(max(to, -int64(most)), int64(most))
	wall.Store(to)
	return to
}

// idProcess is a client process and its successors.
type idProcess struct {
	r      *idRun
	number int

	mu    sync.Mutex
	child *child
}

func (p *idProcess) start() {
	k := task{Role: "ids", File: p.r.cfg.dir, Number: p.number, Millis: int(p.r.cfg.oneLife.Milliseconds())}
	if p.number%2 == 1 {
		k.Program = p.r.cfg.released
	}
	if p.r.cfg.forge {
		k.Name = p.r.cfg.dir
	}
	c := startChild(p.r.t, p.r.c, k)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.child = c
}

// stop freezes the process. The returned function thaws it unless it has been killed.
func (p *idProcess) stop() (cont func()) {
	p.mu.Lock()
	proc := p.child.proc
	p.mu.Unlock()
	signal := func(s os.Signal) {
		if err := proc.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
			p.r.t.Error(err)
		}
	}
	signal(syscall.SIGSTOP)
	return func() { signal(syscall.SIGCONT) }
}

// waitForDraw waits until the process is in a call that returns a locally cached ID.
func (p *idProcess) waitForDraw(limit time.Duration) bool {
	c := &p.r.g.clients[p.number]
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); {
		for i, s := range idSources {
			before := c.sources[i].drawn.Load()
			if s.share > 0 && c.sources[i].requested.Load() != before && c.sources[i].drawn.Load() != before {
				return true
			}
		}
	}
	return false
}

// kill sends SIGKILL and counts the IDs that the process may have received but not added to the
// sets.
func (p *idProcess) kill() {
	p.child.kill()
	p.settle()
}

func (p *idProcess) settle() {
	c := &p.r.g.clients[p.number]
	for i := range c.sources {
		c.sources[i].settle()
	}
}

// finish waits for the process to exit.
func (p *idProcess) finish() {
	p.child.finish(p.r.t)
	p.settle()
}

// useClockFile makes a node read its wall clock offset from a file. The node must be built with the
// e2e tag.
func useClockFile(t *testing.T, nd *node, path string) (ahead *atomic.Int64) {
	t.Helper()
	ahead, err := share[atomic.Int64](path)
	if err != nil {
		t.Fatal(err)
	}
	nd.Env = append(slices.Clone(nd.Env), "COORDD_E2E_WALL="+path)
	return ahead
}
