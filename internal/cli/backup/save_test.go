package backup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

func TestToFileKeepsBackupOfAnotherCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	lost := snapshot(t, 2, 9)
	path := write(t, dir, "b", lost)
	for range 2 {
		_, err := saverOf(t, make([]byte, 1000), snapshot(t, 1, 1)).ToFile(t.Context(), path)
		testenv.Must(t, err)
	}
	kept := "b." + raft.ClusterID{2}.String()
	wantFiles(t, dir, "b", kept)
	if !bytes.Equal(read(t, filepath.Join(dir, kept)), lost) {
		t.Errorf("ToFile wrote other data to %s, want the previous backup", kept)
	}
}

func TestToFileNeverReplacesKeptBackup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	kept := "b." + raft.ClusterID{2}.String()
	write(t, dir, kept, snapshot(t, 2, 9))
	_, err := saverOf(t, snapshot(t, 1, 1)).ToFile(t.Context(), write(t, dir, "b", snapshot(t, 2, 3)))
	testenv.Must(t, err)
	wantFiles(t, dir, "b", kept, kept+".2")
}

func TestToFileRejectsDamagedDownload(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	saved, err := saverOf(t, flipped(snapshot(t, 1, 1), -1)).ToFile(t.Context(), filepath.Join(dir, "b"))
	if saved != nil || !errors.Is(err, storage.ErrSnapshotDamaged) {
		t.Errorf("ToFile returned %v, %v, want only ErrSnapshotDamaged", saved, err)
	}
	wantFiles(t, dir)
}

func TestToStreamNeverJoinsTwoSnapshots(t *testing.T) {
	t.Parallel()
	data := snapshot(t, 1, 2)
	abandoned := snapshot(t, 1, 1)[:100]
	var out bytes.Buffer
	if _, err := saverOf(t, data).ToStream(t.Context(), &out, nil); err != nil || !bytes.Equal(out.Bytes(), data) {
		t.Errorf("ToStream without a spool returned %v after %d bytes, want the snapshot", err, out.Len())
	}
	if _, err := saverOf(t, abandoned, data).ToStream(t.Context(), &out, nil); !errors.Is(err, errRestarted) {
		t.Errorf("ToStream without a spool returned %v after a restart, want errRestarted", err)
	}
	spool, err := os.CreateTemp(t.TempDir(), "")
	testenv.Must(t, err)
	defer spool.Close()
	if !hasSpace(spool, 2*spoolReserve) {
		t.Skip("the temporary directory has no space for a spool")
	}
	out.Reset()
	if _, err := saverOf(t, abandoned, data).ToStream(t.Context(), &out, spool); err != nil || !bytes.Equal(out.Bytes(), data) {
		t.Errorf("ToStream with a spool returned %v after %d bytes, want the second snapshot", err, out.Len())
	}
}
