//go:build integration

package supervise

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
)

// expectWarning waits for a line on the job's stderr that matches pattern.
func expectWarning(t *testing.T, r *clitest.Job, pattern string) {
	t.Helper()
	re := regexp.MustCompile("(?m)" + pattern)
	check(t, testenv.Poll(pattern, func() error {
		if !re.MatchString(r.Output()) {
			return fmt.Errorf("stderr:\n%s", r.Output())
		}
		return nil
	}))
}

// A command of another user, as under sudo, can be neither signaled nor killed. Run warns in both
// cases and waits for the command.
func TestForeignCommandIsReportedAndAwaited(t *testing.T) {
	t.Parallel()
	r := underLock(t, `while [ ! -e end ]; do sleep 0.02; done`, "FAKE_OTHER=sh", "FAKE_LOST=lost")
	expectWarning(t, r, `sh \(process [0-9]+\).* runs as another user, so coordd cannot kill it if the lock is lost; run coordd itself under sudo`)
	check(t, r.Signal(syscall.SIGTERM))
	expectWarning(t, r, `cannot forward TERM to sh \(process [0-9]+\).*, which runs as another user; .*\(kill -TERM [0-9]+\)`)
	check(t, os.WriteFile(filepath.Join(r.Dir, "lost"), nil, 0o600))
	expectWarning(t, r, `cannot be killed by this user and IS STILL RUNNING WITHOUT THE LOCK; .*\(kill [0-9]+\)`)
	check(t, os.WriteFile(filepath.Join(r.Dir, "end"), nil, 0o600))
	if code := r.Code(); code != 0 || !lost(r) {
		t.Errorf("code %d, want 0 and lost:\n%s", code, r.Output())
	}
}

func TestOrphansThatOutliveTheLockAreReported(t *testing.T) {
	t.Parallel()
	// The fake lock tells processes apart by name, which a child of the shell gets only at exec.
	const named = `while grep -qx -e sh -e setsid /proc/$!/comm; do :; done; `
	const survivor = `sleep 1000 > /dev/null 2>&1 & echo $! > pids; ` + named
	for name, tc := range map[string]struct {
		script, env       string
		code              int
		warnings          []string
		absent            string
		survivors, killed int // the first and the remaining processes in the file pids
	}{
		"foreign and own orphan": {
			script: survivor + `tail -f /dev/null > /dev/null 2>&1 & echo $! >> pids; ` + named,
			env:    "FAKE_OTHER=sleep", survivors: 1, killed: 1,
			warnings: []string{
				`^the command exited and left tail \(process [0-9]+\) running; terminating before the lock is released `,
				`^sleep \(process [0-9]+\) cannot be killed by this user and IS STILL RUNNING WITHOUT THE LOCK; .*\(kill [0-9]+\)$`,
			},
		},
		"foreign orphan": {
			script: survivor, env: "FAKE_OTHER=sleep", survivors: 1,
			warnings: []string{"IS STILL RUNNING WITHOUT THE LOCK"}, absent: "terminating before",
		},
		"foreign orphan that exits": {
			script: `sleep 0.01 > /dev/null 2>&1 &`, env: "FAKE_OTHER=sleep FAKE_LINGER=1m", absent: "IS STILL RUNNING",
		},
		"foreign orphan after a loss": {
			script: `trap "exit 0" TERM; ` + survivor + `echo > down; wait`,
			env:    "FAKE_OTHER=sleep FAKE_OUTAGE=down FAKE_LEFT=1m FAKE_GRACE=10m", survivors: 1,
			warnings: []string{"IS STILL RUNNING WITHOUT THE LOCK"},
		},
		"kept daemon after a loss": {
			script: `trap "" TERM; setsid ` + survivor + `echo > down; while :; do sleep 0.02; done`,
			env:    "FAKE_DAEMONS=1 FAKE_OUTAGE=down FAKE_LEFT=500ms", code: 137, survivors: 1,
			warnings: []string{`^sleep \(process [0-9]+\) is still running without the lock \(--keep-daemons\)$`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := underLock(t, tc.script, strings.Fields(tc.env)...)
			if code := r.Code(); code != tc.code {
				t.Errorf("code %d, want %d:\n%s", code, tc.code, r.Output())
			}
			for _, pattern := range tc.warnings {
				if !regexp.MustCompile("(?m)" + pattern).MatchString(r.Output()) {
					t.Errorf("no warning matches %q:\n%s", pattern, r.Output())
				}
			}
			if tc.absent != "" && strings.Contains(r.Output(), tc.absent) {
				t.Errorf("unexpected warning %q:\n%s", tc.absent, r.Output())
			}
			pids := r.PIDs()
			if len(pids) != tc.survivors+tc.killed {
				t.Fatalf("the command wrote the process IDs %v", pids)
			}
			for _, pid := range pids[:tc.survivors] {
				if !clitest.Alive(pid) {
					t.Fatalf("process %d was killed", pid)
				}
				check(t, syscall.Kill(pid, syscall.SIGKILL))
			}
			r.AllEnded(pids[tc.survivors:])
		})
	}
}
