//go:build integration

package supervise

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/clitest"
)

func TestLockRunSendsTermThenKillBeforeExpiry(t *testing.T) {
	t.Parallel()
	r := underLock(t, clitest.Stubborn, "FAKE_OUTAGE=pids", "FAKE_LEFT=4s", "FAKE_GRACE=3s")
	if code := r.Code(); code != 137 || !lost(r) {
		t.Errorf("code %d, lost %v, want 137 and lost:\n%s", code, lost(r), r.Output())
	}
	if _, err := os.Stat(filepath.Join(r.Dir, "term")); err != nil {
		t.Error("the command never got TERM")
	}
	if !strings.Contains(r.Output(), "failed to renew the lock; terminating the command") {
		t.Errorf("stderr: %s", r.Output())
	}
	r.AllEnded(r.PIDs())
}

func TestLockRunEndsEarlyWhenCommandObeysTerm(t *testing.T) {
	t.Parallel()
	r := underLock(t, `trap 'exit 3' TERM; echo > down; while :; do sleep 0.02; done`, "FAKE_OUTAGE=down", "FAKE_LEFT=601s", "FAKE_GRACE=10m")
	if code := r.Code(); code != 3 || !lost(r) {
		t.Errorf("code %d, lost %v, want the command's own code and lost:\n%s", code, lost(r), r.Output())
	}
}
