//go:build e2e

package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestUpgradeGatesNewFormats sends operator requests that need a newer format than that of 0.3.0.
// They must fail until the upgrade is finished, and name the remedy.
func TestUpgradeGatesNewFormats(t *testing.T) {
	t.Parallel()
	u := newUpgrade(t, releaseOf("0.3.0"))
	requests := [][]string{{"fence", "advance", "--above", "5000"}, {"quota", "set", "default", "--holds", "1"}}
	expectRejections := func() {
		t.Helper()
		const want = "coordd upgrade finish"
		for _, args := range requests {
			// On a busy host, the short timeout can expire first.
			testenv.Must(t, testenv.Poll("a rejection", func() error {
				_, err := u.coordd(append(args, "--nats-url", u.urls, "--timeout", "2s")...)
				if err == nil {
					t.Fatalf("%q succeeded before the finish, want an error", args)
				}
				if !strings.Contains(err.Error(), want) {
					return fmt.Errorf("%q returned %w, want %q", args, err, want)
				}
				return nil
			}))
		}
	}
	u.use(u.new)
	expectRejections()
	for _, nd := range u.Members {
		u.restartWith("upgrade", nd, u.new)
	}
	expectRejections()
	if got := u.nextToken(); got != 1 {
		t.Errorf("the grant after the rejections has token %d, want 1", got)
	}
	u.finishUpgrade()
	for _, args := range requests {
		u.must(u.operate(args...))
	}
	if got := u.nextToken(); got != 5001 {
		t.Errorf("the grant after the advance has token %d, want 5001", got)
	}
}

// expectRollbackRelease waits until every node reports the release, or a finished upgrade for "".
func (u *upgrade) expectRollbackRelease(version string) {
	u.t.Helper()
	want := upgradeStatus{Finished: version == "", RollbackRelease: version}
	for _, nd := range u.Members {
		testenv.Must(u.t, testenv.Poll("the upgrade status of "+nd.Name, func() error {
			st, err := queryStatus(nd)
			if err == nil && st.Upgrade != want {
				return fmt.Errorf("status returned the upgrade %+v, want %+v", st.Upgrade, want)
			}
			return err
		}))
	}
}

// requestFinish runs `coordd upgrade finish`.
func (u *upgrade) requestFinish() (output string, err error) {
	cmd := exec.CommandContext(u.t.Context(), u.new, "upgrade", "finish", "--nats-url", u.urls, "--timeout", "1m")
	out, err := withLogin(cmd, u.Profile, u.Profile.Operator).CombinedOutput()
	return string(out), err
}

// finishUpgrade finishes the upgrade, and waits until every node knows that.
func (u *upgrade) finishUpgrade() {
	u.t.Helper()
	u.expectRollbackRelease(u.from.Version)
	var out string
	u.do("finish", func() {
		testenv.Must(u.t, testenv.Poll("the finish", func() (err error) {
			if out, err = u.requestFinish(); err != nil { // a member may still be connecting
				return fmt.Errorf("upgrade finish returned %w: %s", err, out)
			}
			return nil
		}))
	})
	if !u.from.AtLeast("0.4.0") && !strings.Contains(out, "snapshot save") {
		u.t.Errorf("upgrade finish printed %q, want a warning about the backup hosts", out)
	}
	if strings.Contains(out, "finish again") {
		u.t.Errorf("upgrade finish printed %q, want no warning about an earlier leader", out)
	}
	u.expectRollbackRelease("")
	u.expectReplicas("agrees", u.Members...)
}

// expectFinishRejected checks that an old member prevents the finish. The leader must be new.
func (u *upgrade) expectFinishRejected(old *node) {
	u.t.Helper()
	want := "member " + old.Name + " runs an earlier release"
	testenv.Must(u.t, testenv.Poll("a rejected finish", func() error {
		out, err := u.requestFinish()
		if err == nil {
			u.t.Fatalf("upgrade finish succeeded while %s is old, want a rejection: %s", old.Name, out)
		}
		if !strings.Contains(out, want) {
			return fmt.Errorf("upgrade finish printed %q, want %q", out, want)
		}
		return nil
	}))
}

// expectUnfinishedUnderOldLeader checks that no command mistakes the finish of the leader's own
// release for that of this upgrade.
func (u *upgrade) expectUnfinishedUnderOldLeader() {
	u.t.Helper()
	status := string(u.must(u.operate("status", "-o", "json")))
	if strings.Contains(status, `"finished":true`) {
		u.t.Errorf("status printed %s, want no report of a finish", status)
	}
	if out, err := u.requestFinish(); err == nil || !strings.Contains(out, "cannot finish the upgrade") {
		u.t.Errorf("upgrade finish returned %v and %q, want a rejection", err, out)
	}
}

// expectRollbackEnded checks that the release rejects every directory without changing its log, and
// starts the new version again.
func (u *upgrade) expectRollbackEnded(message string) {
	u.t.Helper()
	u.stopAll()
	for _, nd := range u.Members {
		u.expectRejection(nd, message, storedLog)
	}
	u.use(u.new)
	u.start(u.Members...)
	u.expectRollbackRelease("")
}

// finishedRejection is in the errors of 0.3.0 and later for the log or the snapshot of a finished
// upgrade.
const finishedRejection = "this binary supports up to"
