//go:build unix && !linux

package supervise

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// descendantsKnown is false outside Linux, where only the process group is terminated.
const descendantsKnown = false

// sinceBoot returns a monotonic time that is comparable across processes.
func sinceBoot() time.Duration { return readClock(unix.CLOCK_MONOTONIC) }

// ChildAttributes returns empty attributes: only Linux has a parent-death signal.
func ChildAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{} }
func becomeSubreaper() bool                 { return false }
func childrenListed() bool                  { return false }
func children(int) ([]int, bool)            { return nil, false }
func listedDescendants(int) []int           { return nil }
func descendants(int) []int                 { return nil }
func childLister() func(int) []int          { return func(int) []int { return nil } }
func processesOf(map[string]bool) []int     { return nil }
func runsOf(int) []string                   { return nil }

// Processes returns nil, because listing a run's processes is supported only on Linux.
func Processes(string) []int { return nil }

// process is a stub: process details are unavailable outside Linux.
type process struct {
	pid, parent  int
	name         string
	zombie, busy bool
}

func readProcess(int) (process, bool) { return process{}, false }
