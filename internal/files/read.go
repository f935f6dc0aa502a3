// Package whole reads files that are small by their nature in one piece: settings, users, secrets, certificates. A path that
// leads to something else, such as a backup or a device that never ends, must not take all of the memory.
package whole

import (
	"fmt"
	"io"
	"os"

	"github.com/coordd/coordd/internal/fileerr"
)

// MaxBytes is the largest file that is read: several times a list of all authorities that a system trusts.
const MaxBytes = 4 << 20

// ReadFile is os.ReadFile for a file of at most MaxBytes.
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fileerr.Explain(err)
	}
	defer f.Close()
	return Read(f, path)
}

// Read is io.ReadAll for at most MaxBytes. An error of a longer one has the name.
func Read(r io.Reader, name string) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, MaxBytes+1))
	if err == nil && len(b) > MaxBytes {
		return nil, fmt.Errorf("%s is larger than %d MiB, the most that is read of such a file: is it the right one?", name, MaxBytes>>20)
	}
	return b, err
}
