package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/coordd/coordd/internal/ports"
)

// workerVariable is set in the environment of a worker process.
const workerVariable = "RAFTBENCH_WORKER"

func isWorker() bool { return os.Getenv(workerVariable) != "" }

// locate returns the library and the program of a system, such as coordd or coordd@COMMIT.
func locate(system string) (library, program string, err error) {
	library, commit, pinned := strings.Cut(system, "@")
	if libraries[library] == nil {
		return "", "", fmt.Errorf("unknown system %q: choose from %v", system, slices.Sorted(maps.Keys(libraries)))
	}
	program, err = os.Executable()
	if err != nil || !pinned {
		return library, program, err
	}
	program = filepath.Join(filepath.Dir(program), commit, "raftbench")
	if _, err := os.Stat(program); err != nil {
		return "", "", fmt.Errorf("system %s is not built: run ./build.sh %s: %w", system, commit, err)
	}
	return library, program, nil
}

// worker is a process that runs one cluster for one measurement.
type worker struct {
	system    string
	dir       string
	cmd       *exec.Cmd
	kill      context.CancelFunc
	requests  *json.Encoder
	responses *json.Decoder
}

// measureCell measures each system once. The clusters elect their leaders concurrently to save
// time, and then run the load one at a time.
func measureCell(s *settings, c cell, order []string, stderr io.Writer) (results []result, err error) {
	addresses, err := ports.Addresses(replicas * len(order))
	if err != nil {
		return nil, err
	}
	var workers []*worker
	defer func() {
		for _, w := range workers {
			err = errors.Join(err, w.stop())
		}
	}()
	for i, system := range order {
		w, err := startWorker(s, system, c, addresses[i*replicas:][:replicas], stderr)
		if err != nil {
			return nil, fmt.Errorf("failed to start %s: %w", system, err)
		}
		workers = append(workers, w)
	}
	for _, w := range workers {
		if err := w.responses.Decode(new(signal)); err != nil {
			return nil, fmt.Errorf("failed to start %s: %w", w.system, err)
		}
	}
	for len(workers) > 0 {
		w := workers[0]
		workers = workers[1:]
		r, err := w.measure()
		if err := errors.Join(err, w.stop()); err != nil {
			return nil, fmt.Errorf("failed to measure %s: %w", w.system, err)
		}
		results = append(results, r)
	}
	return results, nil
}

func startWorker(s *settings, system string, c cell, addresses []string, stderr io.Writer) (*worker, error) {
	library, program, err := locate(system)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(s.dir, "raftbench")
	if err != nil {
		return nil, err
	}
	j := job{Library: library, Cell: c, Dir: dir, Addresses: addresses, Warm: s.warm, Duration: s.duration}
	if s.profiles != "" {
		j.Profile = filepath.Join(s.profiles, fmt.Sprintf("%s-%v.prof", system, c))
	}
	ctx, kill := context.WithCancel(context.Background())
	w := &worker{system: system, dir: dir, cmd: exec.CommandContext(ctx, program), kill: kill}
	w.cmd.Stderr = stderr
	if err := w.start(&j); err != nil {
		return nil, errors.Join(err, w.stop())
	}
	return w, nil
}

func (w *worker) start(j *job) error {
	w.cmd.Env = append(os.Environ(), workerVariable+"=1")
	stdin, err := w.cmd.StdinPipe()
	if err != nil {
		return err
	}
	stdout, err := w.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	w.requests = json.NewEncoder(stdin)
	w.responses = json.NewDecoder(stdout)
	if err := w.cmd.Start(); err != nil {
		return err
	}
	return w.requests.Encode(j)
}

func (w *worker) measure() (result, error) {
	r := result{System: w.system}
	if err := w.requests.Encode(signal{}); err != nil {
		return r, err
	}
	err := w.responses.Decode(&r.measurement)
	return r, err
}

// stop kills the process and deletes its logs. It then flushes the page cache, so that the next
// measurement does not pay for this one's writes.
func (w *worker) stop() error {
	w.kill()
	_ = w.cmd.Wait() // reports the kill, or a failure that the worker has already printed
	err := os.RemoveAll(w.dir)
	syscall.Sync()
	return err
}
