//go:build integration && unix

package repo

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// fakeMake fails the target $FAIL, reports the target $SKIP as skipped, and kills its process group
// at the target $KILL.
const fakeMake = `#!/bin/sh
shift 2
echo "ran $*"
echo "niceness $(nice)"
[ "$1" != "$KILL" ] || kill -KILL 0
[ "$1" != "$SKIP" ] || echo "SKIPPED: no database"
[ "$1" != "$FAIL" ] || { echo "--- FAIL: TestExample"; exit 1; }
`

func TestCIScriptReportsEveryStep(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "make"), []byte(fakeMake), 0o755))
	// For any other user than root, the script must skip the suites that need root.
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "id"), []byte("#!/bin/sh\necho 1000\n"), 0o755))
	for _, c := range []struct {
		name, args, env string
		code            int
		want, unwanted  string // regular expressions
	}{
		{name: "default", want: `(?s)ran test\n.*ran test-upgrade.*ran test-js.*ran check-api.* 0 failed, 0 skipped\n$`, unwanted: "ran test-race"},
		{name: "two groups", args: "race explore", want: `(?s)ran test-race.*ran fuzz`, unwanted: `ran test\n`},
		{name: "failure", args: "unit lint", env: "FAIL=test", code: 1,
			want: `(?s)FAILED( +\d+:\d\d){2} +unit +make test\npassed .*make check-static\n.* 1 failed, 0 skipped\n$`},
		{name: "failed test is named", args: "unit", env: "FAIL=test", code: 1, want: `(?s)== Results.*make test:\n--- FAIL: TestExample\n`},
		{name: "idle step fails", args: "unit lint", env: "FAIL=sim", code: 1, want: `FAILED .* make sim SEEDS=300\n`},
		{name: "priority", args: "lint", want: `ran lint-go\nniceness 19\n`},
		{name: "idle steps are killed", args: "lint", env: "KILL=lint-go", code: 1, want: "ended early"},
		{name: "step skips itself", args: "lint", env: "SKIP=lint-go",
			want: `(?s)skipped( +\d+:\d\d){2} +lint +make lint-go \(no database\)\n.* 0 failed, 1 skipped\n$`},
		{name: "skip is forbidden", args: "--no-skips lint", env: "SKIP=lint-go", code: 1, want: "1 skipped"},
		{name: "failure after a skip", args: "lint", env: "SKIP=lint-go FAIL=lint-go", code: 1, want: "1 failed, 0 skipped"},
		{name: "unmet requirement", args: "faults", want: `skipped .*test-net .*\(requires root`, unwanted: "ran test-net"},
		{name: "full", args: "--list full", want: `(?s)make test\n.*make test-race.*make test-manual`, unwanted: "fuzz|ran "},
		{name: "quoted arguments", args: "--list faults", want: `E2E_RUN=\w+\\\|`, unwanted: `\w\|`},
		{name: "unknown group", args: "unit fault", code: 2, want: `unknown group or option "fault"`, unwanted: "ran "},
	} {
		cmd := exec.Command("bash", append([]string{filepath.Join(top, ".ci/run"), "--no-install"}, strings.Fields(c.args)...)...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		cmd.Env = append(strings.Fields(c.env), "PATH="+dir+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != c.code {
			t.Errorf("%s: exit code %d (%v), want %d:\n%s", c.name, code, err, c.code, out)
		}
		if !regexp.MustCompile(c.want).Match(out) {
			t.Errorf("%s: the output does not match %q:\n%s", c.name, c.want, out)
		}
		if c.unwanted != "" && regexp.MustCompile(c.unwanted).Match(out) {
			t.Errorf("%s: the output matches %q:\n%s", c.name, c.unwanted, out)
		}
	}
}

// Each case changes a small released repository, and then runs check-api.sh.
func TestAPICheck(t *testing.T) {
	t.Parallel()
	root := testenv.Root(t)
	apicheck := testenv.Program{Package: "./apicheck", Dir: filepath.Join(root, "tools")}.Build(t)
	const release = `git init -q; mkdir -p internal/x pkg/a/nested
		printf 'module example.com/m\ngo 1.26\n' >go.mod
		printf 'module example.com/m/pkg/a/nested\ngo 1.26\n' >pkg/a/nested/go.mod
		echo 'package x; func Inner() {}' >internal/x/x.go
		echo 'package a; func Outer() {}' >pkg/a/a.go
		echo 'package nested; func Nested() {}' >pkg/a/nested/n.go
		git add -A; git -c user.name=test -c user.email=test@example.com commit -qm release
		`
	for change, want := range map[string]string{
		`echo 'func New() {}' >>pkg/a/a.go; echo 'package x' >internal/x/x.go`: "",
		`echo 'package a; func Outer(int) {}' >pkg/a/a.go`:                     "Outer: changed",
		`echo 'package nested' >pkg/a/nested/n.go`:                             "Nested: removed",
		`rm pkg/a/a.go`:                    "removed",
		`rm -r pkg/a/nested`:               "was removed",
		`echo 'var _ = typo' >>pkg/a/a.go`: "failed to compare",

		// Only the earlier of two releases has the name.
		`earlier=$(git rev-parse HEAD); echo 'package a' >pkg/a/a.go
		git -c user.name=test -c user.email=test@example.com commit -qam release`: "Outer: removed",
	} {
		cmd := exec.Command("bash", "-ec", release+change+`; "$script" $earlier HEAD`)
		cmd.Dir = t.TempDir()
		cmd.Env = append(os.Environ(), "script="+filepath.Join(root, "internal/tools/check-api.sh"), "APICHECK="+apicheck, "GIT_CONFIG_GLOBAL="+os.DevNull)
		out, err := cmd.CombinedOutput()
		if (err == nil) != (want == "") || !strings.Contains(string(out), want) {
			t.Errorf("check-api.sh after %q: got %v, want %q:\n%s", change, err, want, out)
		}
	}
}
