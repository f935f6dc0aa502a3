package supervise

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// descendantsKnown is true if the descendants function can find processes in other groups and
// sessions.
const descendantsKnown = true

// ChildAttributes returns attributes that kill a child when this process dies.
func ChildAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// sinceBoot returns the time since boot, including suspend. It is comparable across processes.
func sinceBoot() time.Duration { return readClock(unix.CLOCK_BOOTTIME) }

// becomeSubreaper reparents the command's orphans to this process instead of init, so that they can
// be found and terminated. It reports whether it succeeded.
func becomeSubreaper() bool {
	// Requires Linux 3.4. On older kernels, only the process group is killed.
	return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil
}

// process holds process information from /proc.
type process struct {
	pid, parent int
	name        string
	zombie      bool
	busy        bool // running, or waiting for a CPU or a disk
}

// descendants returns the live descendants of this process, excluding the subtree rooted at except.
func descendants(except int) []int {
	children := make(map[int][]process)
	for _, p := range processes() {
		children[p.parent] = append(children[p.parent], p)
	}
	var found []int
	next := []int{os.Getpid()}
	for len(next) > 0 {
		at := next[0]
		next = next[1:]
		for _, c := range children[at] {
			if c.pid == except {
				continue
			}
			next = append(next, c.pid) // a zombie's children have already been reparented
			if !c.zombie {
				found = append(found, c.pid)
			}
		}
	}
	return found
}

// processes lists all visible processes. Tests replace it to count the scans.
var processes = scanProc

// scanProc reads one file for every process on the host, which is slow on a busy host.
func scanProc() []process {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil
	}
	var out []process
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		if p, ok := readProcess(pid); ok {
			out = append(out, p)
		}
	}
	return out
}

// readProcess parses /proc/PID/stat, whose format is "pid (comm) state ppid …". comm may contain
// spaces and parentheses.
func readProcess(pid int) (process, bool) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return process{}, false // the process has exited
	}
	begin, end := bytes.IndexByte(b, '('), bytes.LastIndexByte(b, ')')
	if begin < 0 || end < begin {
		return process{}, false
	}
	f := bytes.Fields(b[end+1:])
	if len(f) < 2 {
		return process{}, false
	}
	parent, err := strconv.Atoi(string(f[1]))
	if err != nil {
		return process{}, false
	}
	state := f[0][0]
	return process{pid: pid, parent: parent, name: string(b[begin+1 : end]),
		zombie: state == 'Z' || state == 'X', busy: state == 'R' || state == 'D'}, true
}

// Processes returns the PIDs of all other processes whose COORDD_RUN variable includes the given
// run ID.
func Processes(run string) []int { return processesOf(map[string]bool{run: true}) }

// processesOf is like Processes for several runs, and scans /proc only once.
func processesOf(runs map[string]bool) []int {
	var out []int
	for _, p := range processes() {
		if p.pid == os.Getpid() || p.zombie {
			continue
		}
		if slices.ContainsFunc(runsOf(p.pid), func(run string) bool { return runs[run] }) {
			out = append(out, p.pid)
		}
	}
	return out
}

// runsOf returns the run IDs in a process's environment.
func runsOf(pid int) []string {
	env, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/environ") // may have exited, or belong to another user
	for v := range bytes.SplitSeq(env, []byte{0}) {
		if runs, ok := bytes.CutPrefix(v, []byte(EnvRun+"=")); ok {
			return strings.Split(string(runs), ":")
		}
	}
	return nil
}
