//go:build integration

package cli

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/synctrace"
)

func TestPKIInitSyncsFilesAndDirectories(t *testing.T) {
	t.Parallel()
	got := synctrace.Run(t, func(dir string) {
		cmd := pkiInitCommand()
		cmd.SetArgs([]string{"--dir", filepath.Join(dir, "pki")})
		cmd.SetOut(io.Discard)
		testenv.Must(t, cmd.Execute())
	})
	want := []string{
		"mkdir pki", "sync .",
		"sync pki/.ca.key.N", "rename pki/ca.key", "sync pki",
		"sync pki/.ca.crt.N", "rename pki/ca.crt", "sync pki",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("pki init made other system calls (-want +got):\n%s", diff)
	}
}

func TestPKIInitFailsOnlyIfASupportedSyncFails(t *testing.T) {
	t.Parallel()
	synctrace.RequireStrace(t)
	for errno, wantWarning := range map[string]bool{"EINVAL": true, "EOPNOTSUPP": true, "EIO": false} {
		parent, err := filepath.EvalSymlinks(t.TempDir())
		testenv.Must(t, err)
		dir := filepath.Join(parent, "a", "pki")
		out, err := exec.CommandContext(t.Context(), "strace", "-f", "-o", os.DevNull, "-P", parent, "-P", dir,
			"-e", "inject=fsync:error="+errno, testenv.Binary(t), "pki", "init", "--dir", dir).CombinedOutput()
		_, missing := os.Stat(filepath.Join(dir, "ca.crt"))
		warned := strings.Contains(string(out), "may not survive a power failure")
		if (err == nil) != wantWarning || warned != wantWarning || (missing == nil) != wantWarning {
			t.Errorf("pki init returned %v after %s (ca.crt: %v), want a CA and a warning: %t\n%s",
				err, errno, missing, wantWarning, out)
		}
	}
}

// A retry skips the steps whose results exist, so a failed sync must leave none.
func TestPKIInitLeavesNothingUnsynced(t *testing.T) {
	t.Parallel()
	synctrace.RequireStrace(t)
	for _, below := range []string{".", "a/pki"} {
		parent, err := filepath.EvalSymlinks(t.TempDir())
		testenv.Must(t, err)
		out, err := exec.CommandContext(t.Context(), "strace", "-f", "-o", os.DevNull, "-P", parent, "-e",
			"inject=fsync:error=EIO", testenv.Binary(t), "pki", "init", "--dir", filepath.Join(parent, below)).CombinedOutput()
		left, readErr := os.ReadDir(parent)
		testenv.Must(t, readErr)
		if err == nil || len(left) > 0 {
			t.Errorf("pki init in %s returned %v and left %v, want an error and no file\n%s", below, err, left, out)
		}
	}
}
