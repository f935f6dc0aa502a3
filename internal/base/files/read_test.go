package files

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFileSizeLimit(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "file")
	for size, ok := range map[int64]bool{0: true, MaxBytes: true, MaxBytes + 1: false, 100 << 20: false} {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(path, size); err != nil {
			t.Fatal(err)
		}
		b, err := Read(path)
		if ok && (err != nil || int64(len(b)) != size) || !ok && (err == nil || !strings.Contains(err.Error(), path+" exceeds the size limit of 4 MiB")) {
			t.Errorf("a file of %d bytes: read %d, %v", size, len(b), err)
		}
	}
	if _, err := Read("/dev/zero"); err == nil {
		t.Error("reading an endless device succeeded")
	}
}
