package files

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"sync"
)

// MaxBytes is the size limit of Read and ReadAll: several times the size of a system CA bundle.
const MaxBytes = 4 << 20

// pipe is an input that yields its contents only once: a pipe, a FIFO or a device.
type pipe struct {
	info     fs.FileInfo
	contents func() ([]byte, error)
}

// inputs maps each path that Read has found to its pipe, or to nil for a regular file. The map
// belongs to the process, because the process has consumed the pipes.
var inputs = struct {
	sync.Mutex
	byPath map[string]*pipe
}{byPath: make(map[string]*pipe)}

// inputKey gives a relative path the same entry in inputs as its result from MakeAbsolute.
func inputKey(path string) string {
	_ = MakeAbsolute(&path) // without a working directory, the path has only this form
	return path
}

var errNotRegular = errors.New("must be a regular file, because a running process cannot wait for a pipe")

// Read is like os.ReadFile, but fails if the file exceeds MaxBytes.
//
// Read consumes a pipe once, and returns the same contents from then on, even if the pipe has been
// deleted. A pipe that has replaced an earlier file is an error, because a reload must not block.
func Read(path string) ([]byte, error) {
	info, err := Stat(path)
	if err != nil {
		return readFile(path) // reports the error in terms of open
	}
	p, err := pipeAt(path, info)
	switch {
	case err != nil:
		return nil, err
	case p == nil:
		return readFile(path)
	}
	contents, err := p.contents()
	return bytes.Clone(contents), err
}

// ReadRegular is like Read, but rejects a pipe. Use it for a path that may first appear in a reload.
func ReadRegular(path string) ([]byte, error) {
	if err := CheckRegular(path); err != nil {
		return nil, err
	}
	return readFile(path)
}

// CheckRegular returns the error of ReadRegular for a pipe, and nil for any other path.
func CheckRegular(path string) error {
	if IsPipe(path) {
		return &fs.PathError{Op: "read", Path: path, Err: errNotRegular}
	}
	return nil
}

// Stat is like os.Stat, but also describes a pipe that was deleted after Read had consumed it.
func Stat(path string) (fs.FileInfo, error) {
	info, err := os.Stat(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return info, err
	}
	inputs.Lock()
	defer inputs.Unlock()
	if p := inputs.byPath[inputKey(path)]; p != nil {
		return p.info, nil
	}
	return nil, err
}

// IsPipe reports whether path yields its contents only once.
func IsPipe(path string) bool {
	info, err := Stat(path)
	return err == nil && isPipe(info)
}

// MayBlock reports whether path is a pipe that Read has not encountered yet.
func MayBlock(path string) bool {
	inputs.Lock()
	_, known := inputs.byPath[inputKey(path)]
	inputs.Unlock()
	return !known && IsPipe(path)
}

func isPipe(info fs.FileInfo) bool { return !info.Mode().IsRegular() && !info.IsDir() }

// pipeAt records what path refers to, and returns nil unless that is a pipe.
func pipeAt(path string, info fs.FileInfo) (*pipe, error) {
	inputs.Lock()
	defer inputs.Unlock()
	if !isPipe(info) {
		inputs.byPath[inputKey(path)] = nil
		return nil, nil
	}
	previous, known := inputs.byPath[inputKey(path)]
	switch {
	case previous != nil: // a script may have created the FIFO again for the next start
		return previous, nil
	case known:
		return nil, &fs.PathError{Op: "read", Path: path, Err: errNotRegular}
	}
	p := &pipe{info: info, contents: sync.OnceValues(func() ([]byte, error) { return readFile(path) })}
	inputs.byPath[inputKey(path)] = p
	return p, nil
}

// secretText matches the contents of a PEM, credentials or seed file.
var secretText = regexp.MustCompile(`-----BEGIN |\bS[UAO][A-Z2-7]{56}\b`)

// CheckNotContents rejects a secret that was passed instead of its path, which other errors quote.
func CheckNotContents(path string) error {
	if !secretText.MatchString(path) {
		return nil
	}
	if _, err := os.Lstat(path); err == nil {
		return nil
	}
	return &fs.PathError{Op: "open", Path: "(a file's contents instead of its path)", Err: fs.ErrNotExist}
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, cmp.Or(CheckNotContents(path), Explain(err))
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
