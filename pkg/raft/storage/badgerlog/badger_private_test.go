package badgerlog

import (
	"errors"
	"fmt"
	"go/ast"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/dgraph-io/ristretto/v2/z"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/test/repo/libsource"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

const updatePrivate = "update badger_private.go"

// Binaries skip the probe for testedBadger, so the constant must name the version under test.
func TestBadgerVersionIsTested(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Version}}", badgerModule).Output()
	if got := strings.TrimSpace(string(out)); err != nil || got != testedBadger {
		t.Errorf("go list returned %q and %v, want testedBadger, %s; %s", got, err, testedBadger, updatePrivate)
	}
}

func TestBadgerHasPrivateFields(t *testing.T) {
	t.Parallel()
	missing := linkedFields()
	for _, path := range slices.Concat(missing.close, missing.flushSignal, missing.valueSync) {
		t.Errorf("badger.DB has no field %s of the expected type; %s", path, updatePrivate)
	}
}

func TestBadgerFieldCheckReportsRenamedAndRetypedFields(t *testing.T) {
	t.Parallel()
	type logFile struct{ MmapFile *z.MmapFile }
	type memtable struct{ wal *logFile }
	type valueLog struct {
		filesMap  map[uint64]*logFile
		filesLock sync.RWMutex
		opt       *badger.Options
	}
	type db struct {
		mt        *memtable
		flushChan chan *memtable
		vlog      valueLog
	}
	for _, c := range []struct {
		db   any
		want string
	}{
		{&db{mt: &memtable{wal: nil}, flushChan: nil, vlog: valueLog{filesMap: nil, filesLock: sync.RWMutex{}, opt: nil}},
			"{[imm vlog.filesMap lock] [flushCond] [vlog.maxFid vlog.opt]}"},
		{struct{ mt, vlog int }{}, "{[mt lock] [flushCond] [vlog.filesLock vlog.maxFid vlog.opt]}"},
		{struct{ mt *int }{}, "{[mt.wal lock] [flushCond] [vlog.filesLock vlog.maxFid vlog.opt]}"},
	} {
		if got := fmt.Sprint(findMissingFields(reflect.TypeOf(c.db))); got != c.want {
			t.Errorf("findMissingFields(%T) returned %s, want %s", c.db, got, c.want)
		}
	}
}

// The probe validates flushFailed, the transaction limits and the file formats.
func TestBadgerPassesProbe(t *testing.T) {
	t.Parallel()
	must(t, checkFields(linkedFields()).err)
	parent := t.TempDir()
	var check badgerCheck
	check.probe(parent)
	if check.err != nil || check.causes != nil {
		t.Errorf("probe returned %v and the warnings %q, want neither; %s or package badgerview",
			check.err, check.causes, updatePrivate)
	}
	if left, err := os.ReadDir(parent); err != nil || len(left) > 0 {
		t.Errorf("ReadDir after the probe returned %v and %v, want no file", left, err)
	}
}

// Any other message fails the log, so a reworded harmless one would stop healthy nodes.
func TestBadgerHasKnownMessages(t *testing.T) {
	t.Parallel()
	logged := map[string]bool{}
	for _, file := range libsource.Files(t, badgerModule) {
		for n := range ast.Preorder(file) {
			logged[loggedFormat(n)] = true
		}
	}
	for _, format := range append([]string{flushFailed}, harmlessMessages...) {
		if !logged[format] {
			t.Errorf("Badger never logs %q, want that message; %s", format, updatePrivate)
		}
	}
	delete(logged, "")
	const reviewed = 32
	if len(logged) != reviewed {
		t.Errorf("Badger has %d errors and warnings, want %d; add the harmless ones of %q to harmlessMessages",
			len(logged), reviewed, slices.Sorted(maps.Keys(logged)))
	}
}

// loggedFormat returns "" unless n logs an error or a warning.
func loggedFormat(n ast.Node) string {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return ""
	}
	f, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || f.Sel.Name != "Errorf" && f.Sel.Name != "Warningf" {
		return ""
	}
	if from, ok := f.X.(*ast.Ident); ok && from.Name != "opt" { // fmt.Errorf
		return ""
	}
	return libsource.Text(call.Args[0])
}

func TestBadgerKeepsTextOfWrappedErrors(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := errors.New(y.Wrapf(&os.PathError{Op: "write", Path: "000001.sst", Err: syscall.ENOSPC}, "table").Error())
	if files.ExplainIn(dir, err) == nil {
		t.Errorf("y.Wrapf returned %q, want the text of ENOSPC; update errnoOf in internal/base/files", err)
	}
}

func TestBadgerReportsManifestVersion(t *testing.T) {
	t.Parallel()
	opt := made(t, storagetest.Entries(1, 1, 1, 10))
	path := filepath.Join(opt.Dir, badgerDir, badger.ManifestFilename)
	flip(t, path, 7)
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	_, _, err = badger.ReplayManifestFile(f, 0, badger.DefaultOptions(""))
	if err == nil {
		t.Fatal("ReplayManifestFile returned nil for another version, want an error")
	}
	if _, _, ok := manifestVersions(err); !ok {
		t.Errorf("ReplayManifestFile returned %q, want a match for manifestVersion; %s", err, updatePrivate)
	}
}
