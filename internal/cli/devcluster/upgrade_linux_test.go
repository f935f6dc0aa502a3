package devcluster

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/clitest"
)

func TestDevStartsWithFinishedUpgrade(t *testing.T) {
	t.Parallel()
	for name, oldData := range map[string]bool{"new directory": false, "directory of an earlier release": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			if oldData {
				addrs := testenv.Addresses(t, 2)
				layout, err := json.Marshal(Plan{Cluster: "coordd", Nodes: []*Node{{Name: "n1", Peer: addrs[0], Route: addrs[1]}}})
				check(t, err)
				check(t, os.WriteFile(filepath.Join(dir, "layout.json"), layout, 0o600))
				testenv.CopyOldData(t, filepath.Join(dir, "n1"))
			}
			d := startDev(t, t.TempDir(), dir, append([]string{"--nodes", "1"}, devPorts(t, 1)...)...)
			stdout, stderr, _ := clitest.Coordd(t, clitest.ClientEnv(d.state().NATSURL), "status", "-o", "json")
			if !strings.Contains(stdout, `"upgrade":{"finished":true`) {
				t.Errorf("status printed %s%s, want a finished upgrade", stdout, stderr)
			}
			testenv.Eventually(t, "dev to list its nodes", func() bool { return strings.Contains(d.Output(), "node is ready") })
			if got := strings.Contains(d.Output(), "finished the upgrade"); got != oldData {
				t.Errorf("dev reported a finished upgrade: %t, want %t:\n%s", got, oldData, d.Output())
			}
		})
	}
}
