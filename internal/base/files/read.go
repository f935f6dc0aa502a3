package files

import (
	"fmt"
	"io"
	"os"
)

// MaxBytes is the size limit of Read and ReadAll: several times the size of a system CA bundle.
const MaxBytes = 4 << 20

// Read is like os.ReadFile, but fails if the file exceeds MaxBytes.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, Explain(err)
	}
	defer f.Close()
	return ReadAll(f, path)
}

// ReadAll is like io.ReadAll, but fails if the input exceeds MaxBytes. name appears in that error.
func ReadAll(r io.Reader, name string) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, MaxBytes+1))
	if err == nil && len(b) > MaxBytes {
		return nil, fmt.Errorf("%s exceeds the size limit of %d MiB: check that the path is correct", name, MaxBytes>>20)
	}
	return b, err
}
