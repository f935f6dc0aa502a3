package testenv

import (
	"archive/zip"
	"os"
	"path/filepath"
	"testing"
)

// OldRelease is the release to which a node can return after it starts on CopyOldData's directory.
const OldRelease = "0.2.0"

// CopyOldData fills dir with the data of the single node n1 of the cluster "coordd", in the formats
// of OldRelease. A node that starts on dir has an unfinished upgrade.
func CopyOldData(t testing.TB, dir string) {
	t.Helper()
	archive, err := zip.OpenReader(filepath.Join(Root(t), "internal/daemon/datadir/testdata/marks.zip"))
	Must(t, err)
	defer archive.Close()
	Must(t, os.CopyFS(dir, archive))
}
