//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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
			n := testenv.NewNode(t, "n1")
			process := n.Start(t, testenv.Binary(t), "--log-format", "json")
			cmd := exec.CommandContext(t.Context(), program, n.NATSURL(), fmt.Sprint(process.PID()))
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
