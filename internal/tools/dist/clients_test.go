package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestSingleFileClientsAreReproducible(t *testing.T) {
	t.Parallel()
	build := func() []byte {
		clients, err := singleFileClients(os.DirFS("../../../clients"), "v1.2.3")
		testenv.Must(t, err)
		out := t.TempDir()
		testenv.Must(t, pack("v1.2.3", out, "", nil, nil, clients...))
		sums, err := os.ReadFile(filepath.Join(out, "SHA256SUMS"))
		testenv.Must(t, err)
		return sums
	}
	first := build()
	if got := bytes.Count(first, []byte("  coordd.")); got != 3 {
		t.Errorf("SHA256SUMS lists %d client files, want 3:\n%s", got, first)
	}
	if second := build(); !bytes.Equal(first, second) {
		t.Errorf("the second build has the checksums\n%swant\n%s", second, first)
	}
}

func TestReadPythonRejectsStringDelimiter(t *testing.T) {
	t.Parallel()
	_, err := readPython(fstest.MapFS{"python/coordd/_a.py": {Data: []byte("'''text'''\n")}})
	if err == nil || !strings.Contains(err.Error(), "_a.py") {
		t.Errorf("readPython returned %v, want an error that names _a.py", err)
	}
}
