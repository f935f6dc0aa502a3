package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// minCommands is the minimum number of samples in a round.
const minCommands = 5

// measureCommand times `coordd lock run x -- true` beside c.Count unrelated, sleeping processes.
func (w *worker) measureCommand(ctx context.Context, c cell) (r Result, err error) {
	var others []*exec.Cmd
	defer func() {
		for _, p := range others {
			p.Process.Kill()
		}
		for _, p := range others {
			p.Wait()
		}
	}()
	for range c.Count {
		p := exec.Command("sleep", "3600")
		p.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := p.Start(); err != nil {
			return r, fmt.Errorf("failed to start process %d of %d: %w", len(others)+1, c.Count, err)
		}
		others = append(others, p)
	}
	if c.Count > 0 {
		waitForIdleCPU(w.Settle)
	}
	run := func() error {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		s := w.sys.(*coorddSys)
		args := []string{"lock", "run", "--nats-url", s.urls(-1)}
		env := os.Environ()
		if s.secure() {
			args = append(args, "--tls-ca", s.caFile(), "--user", appUser)
			env = append(env, "COORDD_PASSWORD="+password)
		}
		p := exec.CommandContext(ctx, binPath("coordd"), append(args, "x", "--", "true")...)
		p.Env = env
		if output, err := p.CombinedOutput(); err != nil {
			return fmt.Errorf("lock run failed: %w: %s", err, bytes.TrimSpace(output))
		}
		return nil
	}
	if err := run(); err != nil { // warm-up
		return r, err
	}
	for end := time.Now().Add(w.Duration); r.Ops < minCommands || time.Now().Before(end); r.Ops++ {
		began := time.Now()
		if err := run(); err != nil {
			return r, err
		}
		r.SamplesMs = append(r.SamplesMs, milliseconds(time.Since(began)))
	}
	return r, nil
}
