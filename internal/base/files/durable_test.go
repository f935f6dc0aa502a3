package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestFailedWriteKeepsOldFileAndLeavesNoOther(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	subdir := filepath.Join(dir, "subdir")
	if err := errors.Join(WriteFile(path, []byte("old"), 0o644), MakeDir(subdir)); err != nil {
		t.Fatal(err)
	}
	if err := Replace(path, func(*os.File) error { return syscall.ENOSPC }); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Replace returned %v, want the error of fill", err)
	}
	if err := WriteFile(subdir, nil, 0o600); err == nil {
		t.Error("WriteFile replaced a directory, want an error")
	}
	if got, err := os.ReadFile(path); string(got) != "old" {
		t.Errorf("ReadFile returned %q, %v, want the old content", got, err)
	}
	if entries, err := os.ReadDir(dir); len(entries) != 2 {
		t.Errorf("ReadDir returned %v, %v, want only file and subdir", entries, err)
	}
}

func TestMakeDirRejectsFileAndDanglingLink(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := errors.Join(
		os.WriteFile(filepath.Join(dir, "file"), nil, 0o600),
		os.Symlink("unmounted", filepath.Join(dir, "link")),
	)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]error{
		"file": syscall.ENOTDIR, "file/a": syscall.ENOTDIR, "link": fs.ErrNotExist, "link/a": fs.ErrNotExist,
	} {
		if err := MakeDir(filepath.Join(dir, name)); !errors.Is(err, want) {
			t.Errorf("MakeDir(%s) returned %v, want %v", name, err, want)
		}
	}
}
