//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/released"
	"github.com/coordd/coordd/internal/test/testenv"
)

// TestClientsReleasedGoProgram builds one program against each release and the working tree, and
// compares the behaviors that release 0.3.0 changed.
func TestClientsReleasedGoProgram(t *testing.T) {
	const source = "./internal/test/e2e/testdata/compat"
	type behavior struct{ fastBurst, idleKeepsWorker, waitEndsInOutage bool }
	original := behavior{fastBurst: true, idleKeepsWorker: true, waitEndsInOutage: true}
	current := behavior{fastBurst: true, idleKeepsWorker: true}
	type testCase struct {
		released bool
		compat   string
		want     behavior
	}
	cases := map[string]testCase{
		"0.1.0":        {released: true, want: original},
		"0.2.0":        {released: true, want: original},
		"0.3.0":        {released: true},
		"default":      {want: current},
		"wait-timeout": {compat: "wait-timeout", want: original},
	}
	for _, r := range releasesSince("0.4.0") {
		cases[r.Version] = testCase{released: true, want: current}
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := testenv.Root(t)
			if tc.released {
				files := os.DirFS(filepath.Join(root, source))
				root = releaseOf(name).Export(t)
				testenv.Must(t, os.RemoveAll(filepath.Join(root, source))) // the release's own copy, since 0.4.0
				testenv.Must(t, os.CopyFS(filepath.Join(root, source), files))
			}
			program := testenv.Program{Package: source, Dir: root, Env: released.BuildEnv()}.Build(t)
			url, pid := startPlainNode(t)
			cmd := exec.CommandContext(t.Context(), program, url, fmt.Sprint(pid))
			cmd.Env = append(os.Environ(), "COORDD_COMPAT="+tc.compat)
			cmd.Stderr = t.Output()
			out, err := cmd.Output()
			testenv.Must(t, err)

			var got behavior
			var seconds float64
			_, err = fmt.Sscan(string(out), &seconds, &got.idleKeepsWorker, &got.waitEndsInOutage)
			testenv.Must(t, err)
			t.Logf("500,000 IDs took %.3f s", seconds)
			got.fastBurst = seconds < 2
			if got != tc.want {
				t.Errorf("the program reported %+v, want %+v", got, tc.want)
			}
		})
	}
}

// startPlainNode starts a single node of the working tree without TLS or users.
func startPlainNode(t *testing.T) (natsURL string, pid int) {
	const anyPort = "127.0.0.1:0"
	s := shell{t: t, dir: t.TempDir()}
	log, err := os.Create(filepath.Join(s.dir, "log"))
	testenv.Must(t, err)
	defer log.Close()
	cmd := exec.CommandContext(t.Context(), testenv.Program{Package: testenv.Coordd}.Build(t),
		"serve", "--name", "n1", "--data-dir", filepath.Join(s.dir, "data"), "--log-format", "json",
		"--peer-listen", anyPort, "--nats-listen", anyPort, "--http-listen", anyPort)
	cmd.Stdout = log
	cmd.Stderr = log
	testenv.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the node always ends by a signal
	var record struct{ NATS string }
	testenv.Eventually(t, "the node's address", func() bool {
		for line := range strings.Lines(s.read("log")) {
			if json.Unmarshal([]byte(line), &record) == nil && record.NATS != "" {
				return true
			}
		}
		return false
	})
	return record.NATS, cmd.Process.Pid
}
