package memberfiles

import (
	"io/fs"
	"testing"
)

func TestFreeBytesCoversBadgerVolume(t *testing.T) {
	t.Parallel()
	for _, volumes := range []map[string]int64{{"d": 1}, {"d": 1, "d/badger": 2}, {"d": 2, "d/badger": 1}} {
		got, err := FreeBytes("d", func(dir string) (int64, error) {
			if free, ok := volumes[dir]; ok {
				return free, nil
			}
			return 0, fs.ErrNotExist
		})
		if got != 1 || err != nil {
			t.Errorf("FreeBytes returned %d and %v for %v, want 1", got, err, volumes)
		}
	}
}
