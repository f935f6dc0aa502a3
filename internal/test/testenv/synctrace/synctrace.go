package synctrace

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// dirVariable passes the directory to the traced process.
const dirVariable = "SYNCTRACE_DIR"

var (
	// call matches the operation and the last path in a line of strace's output.
	call = regexp.MustCompile(`(mkdir|rename|sync)\w*\(.*["<](/[^">]*)[">]`)
	// random matches the number that os.CreateTemp puts in a name.
	random = regexp.MustCompile(`([.~])\d+(\.partial)?$`)
)

// Run repeats the top-level test t under strace, where work receives an empty directory. Run returns
// the successful calls in that directory, such as "mkdir a", "sync a/.b.N", "rename a/b" and "sync .".
// A rename shows its target, and N replaces a random number. Run skips the test if strace is unusable.
func Run(t *testing.T, work func(dir string)) (calls []string) {
	t.Helper()
	if dir := os.Getenv(dirVariable); dir != "" {
		work(dir)
		t.SkipNow() // the parent process checks the calls
	}
	RequireStrace(t)
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	trace := filepath.Join(t.TempDir(), "trace")
	cmd := exec.CommandContext(t.Context(), "strace", "-f", "-y", "-z", "-o", trace,
		"-e", "trace=/^(mkdir|rename|fsync|fdatasync)", os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), dirVariable+"="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the traced test failed: %v\n%s", err, out)
	}
	text, err := os.ReadFile(trace)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range call.FindAllStringSubmatch(string(text), -1) {
		if path, ok := strings.CutPrefix(m[2]+"/", dir+"/"); ok {
			calls = append(calls, m[1]+" "+random.ReplaceAllString(filepath.Clean(path), "${1}N$2"))
		}
	}
	return calls
}

// RequireStrace skips the test if strace is unusable.
func RequireStrace(t *testing.T) {
	t.Helper()
	if out, err := exec.Command("strace", "-z", "true").CombinedOutput(); err != nil {
		t.Skipf("the test needs strace: %v\n%s", err, out)
	}
}
