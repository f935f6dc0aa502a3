package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/pprof"
	"strconv"
	"time"
)

// profiledJVMs returns the process IDs of the client and, if it is a JVM, the leader.
func (w *worker) profiledJVMs() map[string]int {
	jvms := map[string]int{"client": w.java.cmd.Process.Pid}
	if _, ok := w.sys.(*zkSys); ok {
		jvms["leader"] = w.sys.PIDs()[w.javaNode]
	}
	return jvms
}

// startRecorders starts a recording that nothing reads. A JVM's first recording discards compiled
// code, so it must begin before the warm-up.
func (w *worker) startRecorders() error {
	for _, pid := range w.profiledJVMs() {
		if err := jcmd(pid, "JFR.configure", `repositorypath="`+filepath.Join(w.Dir, "jfr")+`"`); err != nil {
			return err
		}
		if err := jcmd(pid, "JFR.start", "settings=profile"); err != nil {
			return err
		}
	}
	return nil
}

// profileBase returns the start of the paths of a cell's profiles.
func (w *worker) profileBase(c cell) (string, error) {
	name := fmt.Sprintf("%s-%s-%d-round%d-", w.System, c.Workload, c.Count, w.Round)
	return filepath.Join(w.Profile, name), os.MkdirAll(w.Profile, 0o755)
}

// profileRate starts CPU profiles of coordd's leader and of its clients in this process, if the plan
// asks for profiles.
func (w *worker) profileRate(ctx context.Context, c cell, dur time.Duration) (end func() error, err error) {
	server, ok := w.sys.(interface {
		saveCPUProfile(int, float64, string) error
	})
	if w.Profile == "" || !ok {
		return func() error { return nil }, nil
	}
	leader, err := w.sys.Leader(ctx)
	if err != nil || leader < 0 {
		return nil, errors.Join(errors.New("failed to find the leader"), err)
	}
	base, err := w.profileBase(c)
	if err != nil {
		return nil, err
	}
	var client bytes.Buffer
	if err := pprof.StartCPUProfile(&client); err != nil {
		return nil, err
	}
	saved := make(chan error, 1)
	go func() { saved <- server.saveCPUProfile(leader, dur.Seconds(), base+"leader.pprof") }()
	return func() error {
		pprof.StopCPUProfile()
		return errors.Join(os.WriteFile(base+"client.pprof", client.Bytes(), 0o644), <-saved)
	}, nil
}

// profileJava measures a run while it records CPU profiles of the client and the leader.
func (w *worker) profileJava(ctx context.Context, c cell, run scriptRun) (Result, error) {
	base, err := w.profileBase(c)
	if err != nil {
		return Result{}, err
	}
	jvms := w.profiledJVMs()
	for _, pid := range jvms {
		err := jcmd(pid, "JFR.start", "name=peerbench", "settings=profile", "jdk.ExecutionSample#period=2ms")
		if err != nil {
			return Result{}, err
		}
	}
	saved := make(chan error, 1)
	if goServer, ok := w.sys.(*coorddSys); ok {
		go func() { saved <- goServer.saveCPUProfile(w.javaNode, run.Seconds, base+"leader.pprof") }()
	} else {
		saved <- nil
	}
	r, err := w.java.measure(ctx, w.sys, run)
	for role, pid := range jvms {
		err = errors.Join(err, jcmd(pid, "JFR.stop", "name=peerbench", `filename="`+base+role+`.jfr"`))
	}
	return r, errors.Join(err, <-saved)
}

// jcmd sends a diagnostic command to a JVM.
func jcmd(pid int, args ...string) error {
	output, err := exec.Command(jdkTool("jcmd"), append([]string{strconv.Itoa(pid)}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("jcmd %s failed: %w: %s", args[0], err, output)
	}
	return nil
}

// saveCPUProfile writes a node's CPU profile of the next seconds to a file.
func (s *coorddSys) saveCPUProfile(node int, seconds float64, path string) error {
	url := fmt.Sprintf("%s/debug/pprof/profile?seconds=%.0f", s.httpURL(node), max(1, math.Floor(seconds)))
	resp, err := s.http.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, resp.Status)
	}
	profile, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	return os.WriteFile(path, profile, 0o644)
}
