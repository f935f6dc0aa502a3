//go:build integration

package cli

import (
	"io"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/base/files/synctrace"
	"github.com/coordd/coordd/internal/test/testenv"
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
