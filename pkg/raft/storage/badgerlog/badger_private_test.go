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

func TestBadgerLogsBeforeFlatten(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, testOptions(t, t.TempDir()))
	l.pauseCompactors()
	l.pauseCompactors() // the first call may only note the start's transactions
	l.commitMu.Lock()
	defer l.commitMu.Unlock()
	if l.pause == nil || l.cannotPause {
		t.Errorf("DB.Flatten did not wait in the logger, want the message flattenBegins; %s", updatePrivate)
	}
}

// A Badger upgrade may add log messages, and each must be reviewed and classified.
func TestBadgerMessagesAreAllClassified(t *testing.T) {
	t.Parallel()
	unused := []string{"backup.go", "batch.go", "merge.go", "stream.go", "stream_writer.go"}
	left := maps.Clone(knownMessages)
	for name, file := range libsource.Files(t, badgerModule) {
		if slices.Contains(unused, name) {
			continue
		}
		for n := range ast.Preorder(file) {
			format := loggedFormat(n)
			if _, ok := knownMessages[format]; !ok && format != "" {
				t.Errorf("Badger's %s logs %q, want only knownMessages; %s", name, format, updatePrivate)
			}
			delete(left, format)
		}
	}
	for format := range left {
		t.Errorf("Badger never logs %q, want each of knownMessages; %s", format, updatePrivate)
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

func TestBadgerHasBenignCompactionErrors(t *testing.T) {
	t.Parallel()
	libsource.WantPrefixes(t, badgerModule, "badger_private.go", benignCompactionErrors...)
}

func TestBadgerKeepsTextOfWrappedErrors(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := errors.New(y.Wrapf(&os.PathError{Op: "write", Path: "000001.sst", Err: syscall.ENOSPC}, "table").Error())
	if !isBenignCompactionError(err.Error()) || files.ExplainIn(dir, err) == nil {
		t.Errorf("y.Wrapf returned %q, want the text of ENOSPC; %s and errnoOf in internal/base/files", err, updatePrivate)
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
