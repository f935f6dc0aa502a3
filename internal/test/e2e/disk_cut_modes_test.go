//go:build disk

package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// cutMode selects the unsynced changes that reach the disk before a power cut.
type cutMode string

const (
	keepNothing  cutMode = "nothing"
	keepMetadata cutMode = "metadata" // created, renamed and deleted files, without their data
	keepAll      cutMode = "all"
)

var cutModes = []cutMode{keepNothing, keepMetadata, keepAll}

// cutKeeping writes back the changes that mode selects, and then cuts the power.
func (d *disk) cutKeeping(mode cutMode) error {
	var err error
	switch mode {
	case keepMetadata:
		err = d.commitJournal()
	case keepAll:
		err = system("sync", "--file-system", d.mount)
	}
	return errors.Join(err, d.cut())
}

// commitJournal syncs a new file. Both file systems commit their metadata in order.
func (d *disk) commitJournal() error {
	f, err := os.CreateTemp(d.mount, "commit")
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// testCutLosesUnsyncedData checks the fault itself: every node would survive a cut that loses nothing.
func testCutLosesUnsyncedData(t *testing.T) {
	type state struct{ name, data string }
	wanted := map[cutMode]state{keepNothing: {"old", "old"}, keepMetadata: {"new", "old"}, keepAll: {"new", "new"}}
	for mode, want := range wanted {
		d := newDisk(t, t.TempDir(), "disk", smallDiskMiB)
		path := filepath.Join(d.mount, "old")
		testenv.Must(t, os.WriteFile(path, []byte("old"), 0o600))
		testenv.Must(t, system("sync", "--file-system", d.mount))
		testenv.Must(t, patch(path, 0, func(b []byte) { copy(b, "new") }, len("new")))
		testenv.Must(t, os.Rename(path, filepath.Join(d.mount, "new")))
		testenv.Must(t, d.cutKeeping(mode))
		testenv.Must(t, d.down())
		testenv.Must(t, d.up())

		data, err := os.ReadFile(filepath.Join(d.mount, want.name))
		if err != nil || string(data) != want.data {
			t.Errorf("read of the file %q after a cut that keeps %s: %q, %v, want %q", want.name, mode, data, err, want.data)
		}
	}
}
