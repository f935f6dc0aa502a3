package datadir_test

import (
	"archive/zip"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// TestDataDirWithStoredMarksAndTakesLoads starts a node on a directory from an earlier version.
// Both the snapshot and the log contain marks and stored lock.take results. See
// testdata/README.md.
func TestDataDirWithStoredMarksAndTakesLoads(t *testing.T) {
	t.Parallel()
	archive, err := zip.OpenReader("testdata/marks.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	cfg := nodetest.SingleConfig(t, "n1")
	if err := os.CopyFS(cfg.DataDir, archive); err != nil {
		t.Fatal(err)
	}

	// Also read the snapshot directly, because a node could rebuild its state from the log alone.
	files, _ := filepath.Glob(filepath.Join(cfg.DataDir, datadir.SnapshotsDir, "*.snap"))
	if len(files) != 1 {
		t.Fatalf("snapshots: %q", files)
	}
	m, err := datadir.ReadSnapshot(files[0])
	if err != nil {
		t.Fatal(err)
	}
	if marks := m.Live().Marks("default", "", "", 0); len(marks) != 2 || marks[0].Key != "deleted" || marks[1].Key != "snapshot" {
		t.Errorf("the snapshot has the marks %+v", marks)
	}

	r := nodetest.Start(t, cfg)
	r.WaitReady()
	for _, c := range []struct{ where, takeFence, markFence, doneAt string }{
		{"snapshot", "2", "3", "2026-12-25T01:49:35.701645001Z"},
		{"log", "4", "5", "2026-12-25T01:49:36.347439262Z"},
	} {
		take := r.Do("POST /locks/"+c.where+"?ttl=1h&owner=taker", "Idempotency-Key", "the-take-in-the-"+c.where).Want(t, c.where, 200, "")
		if take.Text("fence") != c.takeFence {
			t.Errorf("lock.take in the %s had fence %s, but its retry returned %v", c.where, c.takeFence, take)
		}
		job := r.Do("POST /jobs/nightly?key="+c.where).Want(t, c.where, 200, "")
		mark, _ := job.Fields["mark"].(map[string]any)
		if job.Text("state") != "DONE" || mark["owner"] != "worker" || mark["fence"] != c.markFence || mark["done_at"] != c.doneAt {
			t.Errorf("the job in the %s was done at %s under fence %s: %v", c.where, c.doneAt, c.markFence, job)
		}
	}
	if job := r.Do("POST /jobs/nightly?key=deleted"); job.Text("state") != "RUN" {
		t.Errorf("the job whose mark was deleted: %v", job)
	}
}
