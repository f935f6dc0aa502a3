package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// workerCommand is the first argument of a driver that runs one job.
const workerCommand = "worker"

// job is one cluster and the cells to measure on it. Each job runs in its own process, so that no
// system inherits another's heap or connections, and so that system@commit can use that commit's
// client: one program cannot link two versions.
type job struct {
	options
	System     string
	Round      int
	Cells      []cell // all have the same conditions
	Soak       time.Duration
	Dir        string
	PortOffset int

	// With -keep, Cells has the remaining cells of all rounds. Otherwise these two are zero.
	Rounds, CellsPerRound int
}

// event is a worker's message to the main process.
type event struct {
	StartSecs float64 // from the first exec to the first write
	IdleKiB   int64
	Result    *Result
	Skipped   string
	Failure   string
	Resting   bool // the load has ended, so the next job may start
	Paused    bool // the worker is idle until it reads another JSON value

	StaysAtFollower bool // the Go client of an ordinary user did not move to the leader
}

// errUnsupported marks a cell that the system's client cannot run.
var errUnsupported = errors.New("not supported by the client")

func (j job) rests() bool { return j.Cells[0].kind() == kindMemory }

func (j job) takesTurns() bool { return j.Rounds > 0 }

// roundOf returns the round of the first of the job's remaining cells.
func (j job) roundOf(remaining int) int {
	if !j.takesTurns() {
		return j.Round
	}
	return j.Rounds - (remaining-1)/j.CellsPerRound
}

// driver returns the worker's executable. build.sh puts another commit's driver and server in a
// subdirectory named after the commit.
func (j job) driver() string {
	if _, commit, ok := strings.Cut(j.System, "@"); ok {
		return filepath.Join(binDir(), commit, "peerbench")
	}
	self, _ := os.Executable()
	return self
}

// spawn runs the job in a worker process and passes each event to handle. It kills a worker that
// is silent for the timeout, unless the timeout is zero. A paused worker continues when handle
// returns.
func (j job) spawn(timeout time.Duration, handle func(event)) error {
	c := exec.Command(j.driver(), workerCommand)
	if strings.Contains(j.System, "@") {
		c.Env = append(os.Environ(), "PEERBENCH_BIN="+filepath.Dir(j.driver()))
	}
	c.Stderr = os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	input, err := c.StdinPipe()
	if err != nil {
		return err
	}
	output, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	// If the worker has exited, Wait reports the reason.
	send := func(v any) { _ = json.NewEncoder(input).Encode(v) }
	send(j)
	if !j.takesTurns() {
		input.Close()
	}
	if timeout == 0 {
		timeout = math.MaxInt64
	}
	watchdog := time.AfterFunc(timeout, func() { c.Process.Kill() })
	defer watchdog.Stop()
	for events := json.NewDecoder(output); ; {
		var e event
		if err := events.Decode(&e); errors.Is(err, io.EOF) {
			if err = c.Wait(); err != nil && !watchdog.Stop() {
				return fmt.Errorf("no result within -cell-timeout %v", timeout)
			}
			return err
		} else if err != nil {
			c.Process.Kill()
			c.Wait()
			return fmt.Errorf("invalid output from %s: %w; run build.sh again", j.driver(), err)
		}
		watchdog.Stop()
		handle(e)
		watchdog.Reset(timeout)
		if e.Paused {
			send(struct{}{})
		}
	}
}

// worker measures the cells of one job.
type worker struct {
	job
	sys    System
	events *json.Encoder
	epoch  int // makes lock names unique to a measurement
	down   int // the node that the last leader loss stopped, or -1

	staysAtFollower bool // the Go client does not move to the leader

	java     *script // nil before the first Java cell
	javaNode int     // the node that the Java client uses
}

func runWorker(in io.Reader, out io.Writer) error {
	w := &worker{events: json.NewEncoder(out), down: -1}
	input := json.NewDecoder(in)
	input.DisallowUnknownFields()
	if err := input.Decode(&w.job); err != nil {
		return fmt.Errorf("invalid job: %w; run build.sh again", err)
	}
	if len(w.Cells) == 0 {
		return errors.New("invalid job: no cells")
	}
	ctx := context.Background()
	began := time.Now()
	var err error
	if w.sys, err = startSystem(ctx, w.job); errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("%w, and not found next to the driver: see README.md for how to install the servers", err)
	} else if err != nil {
		return fmt.Errorf("failed to start %s: %w", w.System, err)
	}
	defer w.sys.Stop()
	defer w.stopJava()
	w.send(event{StartSecs: time.Since(began).Seconds(), IdleKiB: largestRSS(w.sys)})
	if err := waitHealthy(ctx, w.sys); err != nil {
		return err
	}
	if s, ok := w.sys.(*coorddSys); ok && s.secure() && w.StartAtLeader {
		follows, err := s.followsLeader(ctx)
		if err != nil {
			return err
		}
		w.staysAtFollower = !follows
		w.send(event{StaysAtFollower: !follows})
	}
	if !w.rests() && !waitForIdleCPU(w.Settle) {
		fmt.Fprintf(os.Stderr, "the machine did not become idle before %s\n", w.System)
	}
	if w.Soak > 0 {
		// A long load reveals compaction backlog and memory growth.
		for range w.Soak / time.Minute {
			r, err := w.measureRate(ctx, w.Cells[0], time.Minute)
			w.report(w.Cells[0], r, err)
		}
		return nil
	}
	for i, c := range w.Cells {
		if i > 0 && w.takesTurns() {
			w.send(event{Paused: true})
			if err := input.Decode(&struct{}{}); err != nil {
				return fmt.Errorf("failed to wait for the next turn: %w", err)
			}
		}
		w.Round = w.roundOf(len(w.Cells) - i)
		r, err := w.measure(ctx, c)
		w.report(c, r, err)
		if err != nil && !errors.Is(err, errUnsupported) {
			break // the cluster may be broken, so the other cells get a new one
		}
	}
	return nil
}

// send ignores errors: if the main process has exited, the kernel kills the worker.
func (w *worker) send(e event) { _ = w.events.Encode(e) }

func (w *worker) report(c cell, r Result, err error) {
	switch {
	case errors.Is(err, errUnsupported):
		w.send(event{Skipped: fmt.Sprintf("%s on %s: %v", c, w.System, err)})
	case err != nil:
		w.send(event{Failure: fmt.Sprintf("%s on %s, round %d: %v", c, w.System, w.Round, err)})
	default:
		r.System = w.System
		r.Run = w.Round
		r.Workload = c.Workload
		r.Clients = c.Count
		r.conditions = c.conditions
		w.send(event{Result: &r})
	}
}

func (w *worker) measure(ctx context.Context, c cell) (Result, error) {
	switch c.kind() {
	case kindLoss:
		return w.measureLosses(ctx, c)
	case kindMemory:
		return w.measureMemory(ctx, c)
	case kindDrain:
		return w.measureDrain(ctx, c)
	case kindFrozen:
		return w.measureFrozen(ctx, c)
	case kindIdle:
		if c.Workload == "held" {
			return w.measureHeld(ctx, c)
		}
		return w.measureIdle(ctx, c)
	case kindCommand:
		return w.measureCommand(ctx, c)
	}
	for retries := 0; ; retries++ {
		r, err := w.measureRate(ctx, c, w.Duration)
		if err != nil || r.Violations > 0 || r.OtherPct <= w.Other || retries == w.Retries {
			return r, err
		}
		fmt.Fprintf(os.Stderr, "  repeating %s on %s: other processes used %.0f%% of the CPU\n",
			c, w.System, r.OtherPct)
		waitForIdleCPU(w.Settle)
	}
}

// waitForIdleCPU waits up to limit for an interval in which the machine is idle. A limit of zero
// disables the check.
func waitForIdleCPU(limit time.Duration) bool {
	for end := time.Now().Add(limit); time.Now().Before(end); {
		idle0, total0 := cpuIdle()
		time.Sleep(200 * time.Millisecond)
		idle1, total1 := cpuIdle()
		if float64(idle1-idle0) > 0.75*float64(total1-total0) {
			return true
		}
	}
	return limit == 0
}
