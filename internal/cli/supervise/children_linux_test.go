package supervise

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/clitest"
)

const scanNotice = "scanning /proc\n"

// With FAKE_SCANS, the fake lock reports each scan of /proc. With FAKE_NO_LISTS, it behaves as on a
// kernel that does not list children.
func init() {
	fakeProc = func() {
		if os.Getenv("FAKE_SCANS") != "" {
			processes = func() []process {
				fmt.Fprint(os.Stderr, scanNotice)
				return scanProc()
			}
		}
		if os.Getenv("FAKE_NO_LISTS") != "" {
			childrenFile = "missing"
		}
	}
}

func TestLockRunDoesNotScanProcWithoutOrphans(t *testing.T) {
	t.Parallel()
	if !childrenListed() {
		t.Skip("the kernel does not list children")
	}
	for _, watchdog := range []string{"", "1"} {
		t.Run("watchdog="+watchdog, func(t *testing.T) {
			t.Parallel()
			env := []string{"FAKE_SCANS=1", "FAKE_WATCHDOG=" + watchdog}
			short := underLock(t, "true", env...)
			signaled := underLock(t, `trap 'exit 0' USR1; echo $$ >> pids; while :; do sleep 0.02; done`, env...)
			signaled.WaitPIDs(1)
			check(t, signaled.Signal(syscall.SIGUSR1))
			for _, r := range []*clitest.Job{short, signaled} {
				if code, scans := r.Code(), strings.Count(r.Output(), scanNotice); code != 0 || scans != 0 {
					t.Errorf("code %d after %d scans, want 0 and 0:\n%s", code, scans, r.Output())
				}
			}
		})
	}
}

// The only orphan is outside the command's group and session, and is not the first child.
func TestLockRunFindsDaemonWithAndWithoutChildLists(t *testing.T) {
	t.Parallel()
	const script = `(detach sh -c 'echo $$ >> pids; exec sleep 1000' > /dev/null 2>&1 &)
until [ -s pids ]; do sleep 0.01; done`
	for _, noLists := range []string{"", "1"} {
		t.Run("no lists="+noLists, func(t *testing.T) {
			t.Parallel()
			r := underLock(t, script, "FAKE_SCANS=1", "FAKE_WATCHDOG=1", "FAKE_NO_LISTS="+noLists)
			if code := r.Code(); code != 0 || len(r.PIDs()) != 1 || !strings.Contains(r.Output(), scanNotice) {
				t.Errorf("code %d, processes %v:\n%s", code, r.PIDs(), r.Output())
			}
			r.AllEnded(r.PIDs())
		})
	}
}
