package datadir_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Two restores of one file both serve, keep the held locks, and never reissue an ID of each other
// or of the old cluster.
func TestRestoreTwiceRepeatsNoIDs(t *testing.T) {
	t.Parallel()
	file := oldSnapshot(t)
	told := make(map[string]int64)
	progress := func(doing string, done, of int64) {
		if done <= told[doing] || of <= 0 {
			t.Errorf("%s: %d of %d bytes, after %d", doing, done, of, told[doing])
		}
		told[doing] = done
	}
	s, err := datadir.Inspect(file, progress)
	if err != nil {
		t.Fatal(err)
	}
	if s.Index != 4 || s.Term != 3 || s.Domain != 7 || s.Fence != 1 || s.Sessions != 1 || s.Locks != 1 || s.Sequences != 1 || len(s.Members) != 2 ||
		s.ClusterID != (raft.ClusterID{1, 2, 3}).String() || s.Wall != "2001-09-09T01:46:40Z" {
		t.Errorf("summary %+v", s)
	}
	before := tree(t, filepath.Dir(file))
	seen := map[string]bool{}
	for i, name := range []string{"n1", "n9"} {
		clear(told)
		r, err := datadir.Restore(t.Context(), datadir.RestoreOptions{File: file, DataDir: filepath.Join(t.TempDir(), "data"), Name: name, Cluster: "c", Domain: uint16(8 + i), Progress: progress})
		if err != nil {
			t.Fatal(err)
		}
		if r.Index != 4 || r.Fence < 1<<20 || r.Domain != uint16(8+i) {
			t.Errorf("restored %+v", r)
		}
		d := nodetest.StartRestored(t, r)
		held := nodetest.Call(t, d, "coord.v1.default.lock.get.l", "{}")
		if !strings.Contains(held, `"state":"HELD"`) || !strings.Contains(held, `"fence":"1"`) {
			t.Errorf("the lock: %s", held)
		}
		checkIDsAreNew(t, d)
		for _, x := range []string{r.ClusterID, fmt.Sprint(r.Fence), fmt.Sprint(r.Domain)} {
			if seen[x] {
				t.Errorf("%s appears twice", x)
			}
			seen[x] = true
		}
		d.Stop()
		if again := nodetest.StartIn(t, r); again.Raft().Status().ClusterID.String() != r.ClusterID {
			t.Error("another cluster after a restart")
		}
	}
	if tree(t, filepath.Dir(file)) != before {
		t.Error("the file was changed")
	}
}

func TestRestoreRejectionLeavesNoFiles(t *testing.T) {
	t.Parallel()
	file := oldSnapshot(t)
	good, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	damaged := func(change func(b []byte) []byte) string {
		t.Helper()
		path := filepath.Join(t.TempDir(), "bad.snap")
		if err := os.WriteFile(path, change(append([]byte(nil), good...)), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	full := t.TempDir()
	if err := os.WriteFile(filepath.Join(full, "notes"), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		o    datadir.RestoreOptions
		want error
		text string
	}{
		"a directory with something in it": {datadir.RestoreOptions{DataDir: full}, nil, "is not empty (contains notes)"},
		"the same domain":                  {datadir.RestoreOptions{Domain: 7}, machine.ErrDomainNotGreater, "--domain"},
		"a lower domain":                   {datadir.RestoreOptions{Domain: 6}, machine.ErrDomainNotGreater, "--domain"},
		"a name that is none":              {datadir.RestoreOptions{Name: "n 1"}, nil, "--name"},
		"an address that is none":          {datadir.RestoreOptions{Address: "here"}, nil, "--peer-advertise"},
		"no file":                          {datadir.RestoreOptions{File: file + "x"}, fs.ErrNotExist, "no such file"},
		"a file that is cut":               {datadir.RestoreOptions{File: damaged(func(b []byte) []byte { return b[:len(b)-7] })}, storage.ErrSnapshotDamaged, ""},
		"a file with a flipped bit": {datadir.RestoreOptions{File: damaged(func(b []byte) []byte { b[len(b)/2] ^= 4; return b })},
			storage.ErrSnapshotDamaged, ""},
		"a file with more behind it": {datadir.RestoreOptions{File: damaged(func(b []byte) []byte { return append(b, 0) })}, storage.ErrSnapshotDamaged, ""},
		"an empty file":              {datadir.RestoreOptions{File: damaged(func([]byte) []byte { return nil })}, storage.ErrSnapshotDamaged, ""},
		"something else":             {datadir.RestoreOptions{File: damaged(func([]byte) []byte { return []byte(strings.Repeat("text ", 100)) })}, storage.ErrSnapshotDamaged, ""},
		"a file of another version":  {datadir.RestoreOptions{File: damaged(func(b []byte) []byte { b[9]++; return b })}, storage.ErrSnapshotVersion, ""},
		"a file that is a directory": {datadir.RestoreOptions{File: full}, nil, full},
		"a data directory in a file": {datadir.RestoreOptions{DataDir: filepath.Join(file, "data")}, nil, "not a directory"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := c.o
			parent := t.TempDir()
			o.File = cmp.Or(o.File, file)
			o.DataDir = cmp.Or(o.DataDir, filepath.Join(parent, "data"))
			o.Name = cmp.Or(o.Name, "n1")
			o.Domain = cmp.Or(o.Domain, 8)
			before := tree(t, full)
			_, err := datadir.Restore(t.Context(), o)
			if err == nil || c.want != nil && !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.text) {
				t.Errorf("got %v, want %v with %q", err, c.want, c.text)
			}
			if err != nil && (strings.Count(err.Error(), o.File) > 1 || c.want != nil && strings.Count(err.Error(), c.want.Error()) > 1 || strings.Contains(err.Error(), "\n")) {
				t.Errorf("error repeats itself or spans several lines: %v", err)
			}
			if left := tree(t, parent); left != "" {
				t.Errorf("left behind:\n%s", left)
			}
			if tree(t, full) != before {
				t.Error("a rejected directory was modified")
			}
		})
	}
	// A canceled restore removes its files, but keeps an empty directory that the caller created.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	empty := t.TempDir()
	if _, err := datadir.Restore(ctx, datadir.RestoreOptions{File: file, DataDir: empty, Name: "n1", Domain: 8}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	if list, err := os.ReadDir(empty); err != nil || len(list) > 0 {
		t.Errorf("left behind: %v %v", list, err)
	}
}
