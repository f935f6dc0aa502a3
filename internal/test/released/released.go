package released

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

//go:embed releases.txt
var list string

// Release is a published version. Every later version must read its data and its messages.
type Release struct {
	Version string
	Commit  string
}

// All returns the releases, oldest first.
func All() []Release {
	var all []Release
	for line := range strings.Lines(list) {
		version, commit, _ := strings.Cut(strings.TrimSpace(line), " ")
		all = append(all, Release{Version: version, Commit: commit})
	}
	return all
}

// Since returns the release with the given version, and all later ones. Since panics if the version
// is not a release.
func Since(version string) []Release {
	all := All()
	i := slices.IndexFunc(all, func(r Release) bool { return r.Version == version })
	if i < 0 {
		panic("version " + version + " is not in releases.txt")
	}
	return all[i:]
}

// AtLeast reports whether r is the release with the given version, or a later one.
func (r Release) AtLeast(version string) bool { return slices.Contains(Since(version), r) }

// Export returns a temporary directory with the given paths of the release, or with all its files.
func (r Release) Export(t testing.TB, paths ...string) string {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "source.tar")
	args := append([]string{"-C", testenv.Root(t), "archive", "--format=tar", "-o", archive, r.Commit}, paths...)
	if out, err := exec.Command("git", args...).CombinedOutput(); err != nil {
		t.Fatalf("export release %s, commit %s: %v\n%sIn a shallow clone, run `git fetch --unshallow`.",
			r.Version, r.Commit, err, out)
	}
	dir := t.TempDir()
	if out, err := exec.Command("tar", "-xf", archive, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("unpack release %s: %v\n%s", r.Version, err, out)
	}
	return dir
}

// BuildEnv returns the environment for every go command in an exported release. The settings are
// those of `make build`, so all builds share their compiled packages. -trimpath also
// keeps the temporary directory out of the build cache's keys.
func BuildEnv() []string {
	return []string{"CGO_ENABLED=0", "GOFLAGS=" + os.Getenv("GOFLAGS") + " -trimpath -buildvcs=false"}
}

var (
	// building serializes the builds. With a cold cache, parallel tests would compile the releases'
	// common dependencies several times.
	building sync.Mutex

	// binaries maps a Release to the path of its coordd in the build cache.
	binaries sync.Map
)

// Binary returns the path of the release's coordd, built with the release's own dependencies. The
// caller must not modify the file.
func (r Release) Binary(t testing.TB) string {
	t.Helper()
	if path, ok := binaries.Load(r); ok {
		return path.(string)
	}
	building.Lock()
	defer building.Unlock()
	if path, ok := binaries.Load(r); ok {
		return path.(string)
	}
	source := r.Export(t)
	path := testenv.Program{Package: testenv.Coordd, Dir: source, Env: BuildEnv()}.Build(t)
	// With an external build cache, the binary is beside the source and ends with this test.
	if !strings.HasPrefix(path, filepath.Dir(source)) {
		binaries.Store(r, path)
	}
	return path
}
