package memberfiles

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"

	"github.com/coordd/coordd/internal/base/files"
)

// memberFiles lists the names that a data directory has only after its hard-state file was created.
// Each subdirectory has a pattern for its entries, because an empty one may be a mount point.
var memberFiles = []struct{ name, entry *regexp.Regexp }{
	{name: regexp.MustCompile(`^(journal(\.lost|\.new)?|ballast)$`)},
	{regexp.MustCompile(`^snapshots$`), regexp.MustCompile(`^\d+-\d+(\.snap|\.snap\.new-.*|-\d+\.part)$`)},
	{regexp.MustCompile(`^badger$`), regexp.MustCompile(`^(MANIFEST|KEYREGISTRY|DISCARD|\d+\.(sst|vlog|mem))$`)},
	{
		regexp.MustCompile(`^before-(repair(\.new)?|recover-.*)$`),
		regexp.MustCompile(`^(sidecar|journal|badger|snapshots)$`),
	},
}

// List returns the names in a data directory that show that a member has used it, other than
// the hard-state file. A directory with such files is never new.
func List(dir string) (names []string, err error) {
	entries, err := entriesOf(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		found, err := isMemberFile(dir, e)
		if err != nil {
			return nil, err
		}
		if found {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

func isMemberFile(dir string, e fs.DirEntry) (bool, error) {
	for _, kind := range memberFiles {
		if !kind.name.MatchString(e.Name()) {
			continue
		}
		if kind.entry == nil {
			return !e.IsDir(), nil
		}
		entries, err := entriesOf(filepath.Join(dir, e.Name()))
		matches := func(e fs.DirEntry) bool { return kind.entry.MatchString(e.Name()) }
		return slices.ContainsFunc(entries, matches), err
	}
	return false, nil
}

// entriesOf returns no entries for a path that is not a directory. A dangling link is an error,
// because its target may be on a disk that is not mounted yet.
func entriesOf(dir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	missing := errors.Is(err, fs.ErrNotExist) && files.ExplainIn("", err) == nil
	if missing || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	return entries, err
}
