package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/cli/supervise"
	"github.com/coordd/coordd/pkg/client/fence"
)

// Outcomes of a write and of the whole drill.
const (
	drillAccepted     = "accepted"
	drillRejected     = "refused"
	drillFailed       = "failed"       // writes only
	drillInconclusive = "inconclusive" // drills only
)

// highestRejectionCode is the highest exit code that counts as a rejection by default. `timeout`
// and shells use higher codes for programs that timed out, were not found or were killed.
const highestRejectionCode = 123

// drillResource is the target of the drill's writes: the user's command, or a file if Path is
// empty.
type drillResource struct {
	Path        string
	Argv        []string
	Timeout     time.Duration
	RefusedCode int // 0 means any code up to highestRejectionCode

	NoCheck bool
	file    *os.File
}

// drillWrite is the result of a write.
type drillWrite struct{ Outcome, Detail string }

// write performs one write. An error means that the drill failed, not that the resource rejected
// the write.
func (r *drillResource) write(ctx context.Context, holder string, h *heldLock) (drillWrite, error) {
	if r.Path == "" {
		return r.writeFile(holder+"'s work", h.lock.Fence())
	}
	return r.runCommand(ctx, h)
}

// writeFile stores the value in the file, together with a fence.Gate. File locking is unnecessary
// because the holders never write concurrently.
func (r *drillResource) writeFile(value string, number uint64) (drillWrite, error) {
	var content struct {
		Gate  fence.Gate
		Value string
	}
	err := json.NewDecoder(io.NewSectionReader(r.file, 0, math.MaxInt64)).Decode(&content)
	if err != nil && !errors.Is(err, io.EOF) {
		return drillWrite{}, fmt.Errorf("failed to read the drill's temporary file: %w", err)
	}
	if !r.NoCheck {
		var stale *fence.StaleError
		if err := content.Gate.Check(fence.Exclusive(number)); errors.As(err, &stale) {
			return drillWrite{drillRejected, fmt.Sprintf("rejected; the file has seen fence %d and still contains %q",
				stale.Seen, content.Value)}, nil
		} else if err != nil {
			return drillWrite{}, err
		}
	}
	detail := fmt.Sprintf("the file contains %q", value)
	if content.Value != "" {
		detail += fmt.Sprintf(", and %q is lost", content.Value)
	}
	content.Value = value
	return drillWrite{drillAccepted, detail}, json.NewEncoder(io.NewOffsetWriter(r.file, 0)).Encode(&content)
}

// runCommand runs the command and kills any processes that it leaves behind. Unlike `lock run`, it
// ignores the loss of the lock.
func (r *drillResource) runCommand(ctx context.Context, h *heldLock) (drillWrite, error) {
	limited, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	run := supervise.NewRunID()
	cmd := exec.CommandContext(limited, r.Path)
	cmd.Args = r.Argv
	cmd.Env = runEnv(h.lock.Name(), h, run)
	cmd.Stdout = os.Stderr
	cmd.Stderr = os.Stderr // stdout is reserved for the drill's report
	watchdog, err := supervise.StartWatched(cmd, run)
	if err == nil {
		err = cmd.Wait()
		supervise.KillRun(cmd.Process.Pid, run)
		watchdog.Release()
	}
	switch {
	case ctx.Err() != nil:
		return drillWrite{}, context.Cause(ctx)
	case err != nil && limited.Err() != nil:
		return drillWrite{drillFailed, fmt.Sprintf("the command timed out after %v (--command-timeout)",
			r.Timeout)}, nil
	case cmd.ProcessState == nil:
		return drillWrite{}, notStarted(r.Argv[0], err)
	}
	return r.outcome(cmd.ProcessState.Sys().(syscall.WaitStatus)), nil
}

// outcome classifies the command's exit status.
func (r *drillResource) outcome(status syscall.WaitStatus) drillWrite {
	code := status.ExitStatus()
	detail := fmt.Sprintf("the command exited with code %d", code)
	switch {
	case status.Signaled():
		return drillWrite{drillFailed, fmt.Sprintf("the command was killed by signal %d (%v)",
			status.Signal(), status.Signal())}
	case code == 0:
		return drillWrite{drillAccepted, detail}
	case code == r.RefusedCode, r.RefusedCode == 0 && code <= highestRejectionCode:
		return drillWrite{drillRejected, detail}
	}
	return drillWrite{drillFailed, detail + ", which does not indicate a rejection (see --refused-code)"}
}

// advice returns the remedy for an accepted stale write.
func (r *drillResource) advice() string {
	if r.Path == "" {
		return "Run without --no-check to see a fencing check reject this write."
	}
	return "The resource must store the highest COORDD_FENCE it has seen and reject lower tokens, " +
		"and the command must then exit with 1 (most SQL clients treat an UPDATE of zero rows as success)."
}
