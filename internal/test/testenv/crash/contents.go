package crash

import (
	"maps"
	"path"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// Contents holds the files of a directory that has no writer.
type Contents struct{ files map[string]file }

// Read returns the contents of all files below dir.
func Read(t testing.TB, dir string) Contents {
	t.Helper()
	files, err := readFiles(dir, func() {})
	testenv.Must(t, err)
	// A process must create a lock file before it may read the other files.
	maps.DeleteFunc(files, func(name string, f file) bool { return path.Base(name) == "LOCK" && f.size == 0 })
	return Contents{files}
}

// Changes lists the files that were created, deleted or modified between c and after, by their
// relative paths. An empty lock file counts as absent.
func (c Contents) Changes(after Contents) (changed []string) {
	for name, f := range c.files {
		if other, ok := after.files[name]; !ok || !f.equal(other) {
			changed = append(changed, name)
		}
	}
	for name := range after.files {
		if _, ok := c.files[name]; !ok {
			changed = append(changed, name)
		}
	}
	slices.Sort(changed)
	return changed
}
