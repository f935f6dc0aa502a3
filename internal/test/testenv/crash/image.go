package crash

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/internal/test/testenv"
)

// Image returns a copy of all files below dir as they were at one instant: the result of a crash
// that loses no written data.
//
// Writers may continue, provided that they pause now and then. Image reads all files until two
// consecutive passes are equal, so that each file had the copied content between those passes. It
// compares bytes, because names, sizes and times do not show a write to a mapped file.
func Image(t testing.TB, dir string) string {
	t.Helper()
	return image(t, dir, func() {})
}

// image is Image with a function that runs after each read of a file.
func image(t testing.TB, dir string, afterRead func()) string {
	t.Helper()
	var last map[string]file
	testenv.Eventually(t, "a pause in the writes to "+dir, func() bool {
		previous := last
		var err error
		last, err = readFiles(dir, afterRead)
		if errors.Is(err, fs.ErrNotExist) { // a writer deleted a file, unless dir itself is missing
			_, err = os.Stat(dir)
		}
		testenv.Must(t, err)
		return previous != nil && last != nil && maps.EqualFunc(previous, last, file.equal)
	})
	to := filepath.Join(t.TempDir(), "image")
	testenv.Must(t, os.Mkdir(to, 0o700))
	for name, f := range last {
		testenv.Must(t, f.write(filepath.Join(to, name)))
	}
	return to
}

// file is the content of a sparse file.
type file struct {
	size int64
	data map[int64][]byte // by offset; the rest is zeros
}

func (f file) equal(other file) bool {
	return f.size == other.size && maps.EqualFunc(f.data, other.data, bytes.Equal)
}

// readFiles returns the files below dir by their relative paths, or nil and an error.
func readFiles(dir string, afterRead func()) (map[string]file, error) {
	files := map[string]file{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		files[name], err = readFile(filepath.Join(dir, name))
		afterRead()
		return err
	})
	if err != nil {
		return nil, err
	}
	return files, nil
}

const blockBytes = 64 << 10

var zeros [blockBytes]byte

func readFile(path string) (file, error) {
	in, err := os.Open(path)
	if err != nil {
		return file{}, err
	}
	defer in.Close()
	f := file{data: map[int64][]byte{}}
	block := make([]byte, blockBytes)
	for offset := int64(0); ; offset += blockBytes {
		offset, err = in.Seek(offset, unix.SEEK_DATA) // Badger's files are mostly holes
		if errors.Is(err, unix.ENXIO) {
			f.size, err = in.Seek(0, io.SeekEnd)
			return f, err
		}
		if err != nil {
			return f, err
		}
		offset -= offset % blockBytes // equal files can have different holes
		n, err := in.ReadAt(block, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return f, err
		}
		if !bytes.Equal(block[:n], zeros[:n]) {
			f.data[offset] = bytes.Clone(block[:n])
		}
	}
}

func (f file) write(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	out, err := os.Create(path)
	if err != nil {
		return err
	}
	for offset, data := range f.data {
		if _, err := out.WriteAt(data, offset); err != nil {
			return errors.Join(err, out.Close())
		}
	}
	return errors.Join(out.Truncate(f.size), out.Close())
}
