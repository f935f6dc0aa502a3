package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// scriptLimit bounds the time by which a script's response may follow the end of its run.
const scriptLimit = time.Minute

// scriptCommands lists the interpreter, the file and the arguments for each language. build.sh puts
// the files beside the clients of the same commit as the server.
var scriptCommands = map[string][]string{
	"python":  {"python3", "worker.py"},
	"asyncio": {"python3", "worker.py", "asyncio"},
	"js":      {"node", "worker.cjs"},
}

// scriptTarget is a System that the scripts can use.
type scriptTarget interface {
	secure() bool
	caFile() string
	// protocol returns "coordd", "etcd" or "zookeeper".
	protocol() string
	// scriptAddress returns a node's address in the form that the scripts' clients accept.
	scriptAddress(node int) string
}

// A script reads and writes lines of JSON. The first input is a scriptSetup. The script responds to
// each further input, a scriptRun, with a scriptResult.
type (
	scriptSetup struct {
		System   string  `json:"system"`
		User     *string `json:"user"`
		Password *string `json:"password"`
		CA       *string `json:"ca"`
		// AttemptSeconds is etcd's timeout per attempt. Zero disables timeouts and retries.
		AttemptSeconds float64  `json:"attempt_seconds"`
		Callers        []caller `json:"callers"`
	}
	// caller is a thread or a task. Callers with the same addresses share a coordd client.
	caller struct {
		Lock      string   `json:"lock"`
		Addresses []string `json:"addresses"`
	}
	// scriptRun makes each caller acquire and release its lock at least once, and then until the
	// time has passed or an operation has failed.
	scriptRun struct {
		Prefix  string  `json:"prefix"` // of the locks' names
		Seconds float64 `json:"seconds"`
		// Locks has the lock of each Java thread. One JVM runs several cells, so it takes only the
		// addresses from the setup's one caller.
		Locks []string `json:"locks,omitempty"`
	}
	scriptResult struct {
		Latencies  []float64 // seconds for each acquire and release
		Errors     []string
		Violations int64 // fencing tokens that did not increase, and overlapping holds in Java

		received time.Time
	}
)

func (r scriptResult) err() error {
	if len(r.Errors) > 0 {
		return fmt.Errorf("%d callers failed; first error: %s", len(r.Errors), r.Errors[0])
	}
	return nil
}

// script is a running Python, JavaScript or Java process.
type script struct {
	language string
	cmd      *exec.Cmd
	input    *json.Encoder
	results  chan scriptResult // closed at the end of the output
	readErr  error             // set before results is closed
}

// newCaller returns a caller that lists all nodes, starting with the given one.
func (w *worker) newCaller(lock string, first int) caller {
	c := caller{Lock: lock}
	for i := range 3 {
		c.Addresses = append(c.Addresses, w.sys.(scriptTarget).scriptAddress((first+i)%3))
	}
	return c
}

// newPrefix returns a prefix for the lock names of one measurement.
func (w *worker) newPrefix() string {
	w.epoch++
	return fmt.Sprintf("s%d-", w.epoch)
}

// scriptCommand returns the command line of a language's script.
func scriptCommand(language string) ([]string, error) {
	if language == "java" {
		if !fileExists(jarDir()) {
			return nil, fmt.Errorf("%s does not exist: run java.sh build", jarDir())
		}
		return javaCommand("256m", filepath.Join(jarDir(), "*"), "io.github.coordd.bench.Worker"), nil
	}
	command := scriptCommands[language]
	path := filepath.Join(binDir(), "scripts", command[1])
	if !fileExists(path) {
		return nil, fmt.Errorf("%s does not exist: run build.sh, with release 0.3.0 or later", path)
	}
	return append([]string{command[0], path}, command[2:]...), nil
}

// startScript starts a script, which the caller must stop. The attempt timeout applies to etcd.
func (w *worker) startScript(language string, callers []caller, attempt time.Duration) (*script, error) {
	target := w.sys.(scriptTarget)
	setup := scriptSetup{System: target.protocol(), AttemptSeconds: attempt.Seconds(), Callers: callers}
	if target.secure() {
		setup.User = new(appUser)
		setup.Password = new(password)
		setup.CA = new(target.caFile())
	}
	command, err := scriptCommand(language)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	s := &script{language: language, cmd: cmd, input: json.NewEncoder(input), results: make(chan scriptResult, 1)}
	go s.read(output)
	if err := s.input.Encode(setup); err != nil {
		s.stop()
		return nil, fmt.Errorf("failed to set up the %s script: %w", language, err)
	}
	return s, nil
}

func (s *script) read(output io.Reader) {
	defer close(s.results)
	for results := json.NewDecoder(output); ; {
		var r scriptResult
		if s.readErr = results.Decode(&r); s.readErr != nil {
			return
		}
		r.received = time.Now()
		s.results <- r
	}
}

// begin starts a run. The next call of wait returns its result.
func (s *script) begin(run scriptRun) error {
	if err := s.input.Encode(run); err != nil {
		return fmt.Errorf("failed to start a run of the %s script: %w", s.language, err)
	}
	return nil
}

func (s *script) wait(limit time.Duration) (scriptResult, error) {
	select {
	case r, ok := <-s.results:
		if !ok {
			return r, fmt.Errorf("failed to read the result of the %s script: %w", s.language, s.readErr)
		}
		return r, nil
	case <-time.After(limit):
		return scriptResult{}, fmt.Errorf("the %s script did not respond within %v", s.language, limit)
	}
}

func (s *script) run(run scriptRun) (scriptResult, error) {
	if err := s.begin(run); err != nil {
		return scriptResult{}, err
	}
	return s.wait(time.Duration(run.Seconds*float64(time.Second)) + scriptLimit)
}

// warmUp opens the callers' connections, and lets the interpreter compile the client.
func (s *script) warmUp(run scriptRun) error {
	r, err := s.run(run)
	if err == nil {
		err = r.err()
	}
	if err == nil && r.Violations > 0 {
		err = fmt.Errorf("%d VIOLATIONS", r.Violations)
	}
	if err != nil {
		return fmt.Errorf("the warm-up of the %s script failed: %w", s.language, err)
	}
	return nil
}

func (s *script) stop() {
	s.cmd.Process.Kill()
	s.cmd.Wait()
}

// measureScript measures the rate of one Python or JavaScript process, with a lock per caller.
func (w *worker) measureScript(ctx context.Context, c cell, dur time.Duration) (Result, error) {
	leader, err := waitLeader(ctx, w.sys)
	if err != nil {
		return Result{}, err
	}
	var callers []caller
	for i := range c.Count {
		callers = append(callers, w.newCaller(fmt.Sprint(i), leader))
	}
	s, err := w.startScript(c.Workload, callers, 0)
	if err != nil {
		return Result{}, err
	}
	defer s.stop()
	prefix := w.newPrefix()
	if err := s.warmUp(scriptRun{Prefix: "warm-" + prefix, Seconds: w.Warm.Seconds()}); err != nil {
		return Result{}, err
	}
	return s.measure(ctx, w.sys, scriptRun{Prefix: prefix, Seconds: dur.Seconds()})
}

// measure returns the rate and the cost of one run.
func (s *script) measure(ctx context.Context, sys System, run scriptRun) (Result, error) {
	m := startMeter(ctx, sys, s.cmd.Process.Pid)
	result, err := s.run(run)
	if err != nil {
		return Result{}, err
	}
	var latencies []time.Duration
	for _, seconds := range result.Latencies {
		latencies = append(latencies, time.Duration(seconds*float64(time.Second)))
	}
	r := m.stop(ctx, latencies)
	r.ScriptKiB = rss(s.cmd.Process.Pid)
	r.Errs = int64(len(result.Errors))
	r.Violations = result.Violations
	if err := result.err(); err != nil {
		r.Note = err.Error()
	}
	if r.Ops == 0 && r.Violations == 0 {
		return r, errors.New("no operation succeeded; " + r.Note)
	}
	return r, nil
}
