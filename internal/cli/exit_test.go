package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/pkg/transport/credentials"
)

// Exit code 2 stops a service manager from restarting the node, so it is reserved for permanent
// errors.
func TestExitCodeAllowsRestartAfterTransientError(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	link, open := filepath.Join(dir, "link.yaml"), filepath.Join(dir, "open")
	if err := os.Symlink(filepath.Join(dir, "late", "coordd.yaml"), link); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(open, []byte("secret"), 0o644); err != nil {
		t.Fatal(err)
	}
	serve := func(more ...string) []string {
		return append([]string{"serve", "--name", "n1", "--data-dir", dir}, more...)
	}
	for _, test := range []struct {
		args []string
		code int
		want string
	}{
		{serve("--node-tls-cert", "late.crt", "--node-tls-key", "late.key", "--node-tls-ca", "late.ca"), exitError, "late.crt: no such file"},
		{serve("--nats-users", "late.yaml"), exitError, "late.yaml"},
		{serve("--nats-external", "nats://127.0.0.1:1", "--nats-creds", "late.creds"), exitError, "late.creds"},
		{serve("--config", link), exitError, "is a symlink to"},
		{serve("--config", filepath.Join(dir, "typo.yaml")), exitUsage, "no such file"},
		{serve("--nats-external", "nats://127.0.0.1:1", "--nats-creds", open), exitUsage, "chmod 600"},
		{serve("--log-level", "loud"), exitUsage, "loud"},
	} {
		var out, errOut bytes.Buffer
		if code := Main(test.args, strings.NewReader(""), &out, &errOut); code != test.code || !strings.Contains(errOut.String(), test.want) {
			t.Errorf("%q: exit code %d, want %d with %q: %s", test.args, code, test.code, test.want, &errOut)
		}
	}
	if code := exitCode(configFailure(&config.Error{Setting: "node-tls-cert", Err: credentials.ErrNotYetValid})); code != exitError {
		t.Errorf("a clock that is behind: exit code %d", code)
	}
}
