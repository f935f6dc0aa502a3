package crash

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/test/testenv"
)

// Each change happens after the copy has read the file a, and before it reads z.
func TestImageIsAtomic(t *testing.T) {
	t.Parallel()
	hole := strings.Repeat("\x00", 1<<16)
	for name, c := range map[string]struct {
		change func(t *testing.T, dir string)
		want   map[string]string
	}{
		"no change": {
			func(*testing.T, string) {},
			map[string]string{"a": "old" + hole, "z": "old" + hole},
		},
		"writes that keep the size": {
			func(t *testing.T, dir string) {
				writeAt(t, filepath.Join(dir, "a"), "new", 0)
				writeAt(t, filepath.Join(dir, "z"), "new", 0)
			},
			map[string]string{"a": "new" + hole, "z": "new" + hole},
		},
		"write to a hole": {
			func(t *testing.T, dir string) { writeAt(t, filepath.Join(dir, "a"), "end", int64(len(hole))) },
			map[string]string{"a": "old" + hole[3:] + "end", "z": "old" + hole},
		},
		"truncated hole": {
			func(t *testing.T, dir string) { testenv.Must(t, os.Truncate(filepath.Join(dir, "a"), 3+1<<15)) },
			map[string]string{"a": "old" + hole[:1<<15], "z": "old" + hole},
		},
		"rename": {
			func(t *testing.T, dir string) {
				testenv.Must(t, os.Rename(filepath.Join(dir, "z"), filepath.Join(dir, "b")))
			},
			map[string]string{"a": "old" + hole, "b": "old" + hole},
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, name := range []string{"a", "z"} {
				writeAt(t, filepath.Join(dir, name), "old", 0)
				testenv.Must(t, os.Truncate(filepath.Join(dir, name), int64(3+len(hole))))
			}
			changed := false
			to := image(t, dir, func() {
				if !changed {
					changed = true
					c.change(t, dir)
				}
			})
			entries, err := os.ReadDir(to)
			testenv.Must(t, err)
			got := map[string]string{}
			for _, entry := range entries {
				data, err := os.ReadFile(filepath.Join(to, entry.Name()))
				testenv.Must(t, err)
				got[entry.Name()] = string(data)
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("image returned other files than those after the change (-want +got):\n%s", diff)
			}
		})
	}
}

func writeAt(t *testing.T, path, text string, offset int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	testenv.Must(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte(text), offset)
	testenv.Must(t, err)
}
