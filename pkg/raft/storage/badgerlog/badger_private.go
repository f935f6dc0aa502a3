package badgerlog

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"sync"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/skl"
	"github.com/dgraph-io/ristretto/v2/z"
)

// This file holds every private field, limit, log message and error text of Badger that the log
// depends on. Package badgerview holds the file formats, and badger_check.go the checks at run time.

const (
	badgerModule = "github.com/dgraph-io/badger/v4"
	testedBadger = "v4.9.6"
)

// Paths of private fields, starting at badger.DB.
const (
	pathActive      = "mt"
	pathActiveWAL   = "mt.wal"
	pathSealed      = "imm"
	pathFlushes     = "flushChan"
	pathFlushSignal = "flushCond"
	pathLock        = "lock"
	pathValueFiles  = "vlog.filesMap"
	pathValueLock   = "vlog.filesLock"
	pathNewestValue = "vlog.maxFid"
	pathValueOption = "vlog.opt"

	pathWAL     = "wal"      // starting at a memtable
	pathMapping = "MmapFile" // starting at a WAL or a value log file
)

// missingFields lists the paths that do not exist or have another type, by their purpose.
type missingFields struct {
	close       []string // to close without a flush or a sync, and to stop a failed flush
	flushSignal []string // to signal a writer after a failed flush
	valueSync   []string // to sync the value log in Badger's place, and to set readahead
}

var linkedFields = sync.OnceValue(func() missingFields { return findMissingFields(reflect.TypeFor[badger.DB]()) })

func findMissingFields(db reflect.Type) (missing missingFields) {
	expect := func(list *[]string, path string, want reflect.Type) {
		if typeAt(db, path) != want {
			*list = append(*list, path)
		}
	}
	memtable := typeAt(db, pathActive)
	logFile := typeAt(db, pathActiveWAL)
	switch {
	case memtable == nil || memtable.Kind() != reflect.Pointer:
		missing.close = append(missing.close, pathActive)
	case logFile == nil || logFile.Kind() != reflect.Pointer:
		missing.close = append(missing.close, pathActiveWAL)
	default:
		expect(&missing.close, pathActiveWAL+"."+pathMapping, reflect.TypeFor[*z.MmapFile]())
		expect(&missing.close, pathSealed, reflect.SliceOf(memtable))
		expect(&missing.close, pathFlushes, reflect.ChanOf(reflect.BothDir, memtable))
		expect(&missing.close, pathValueFiles, reflect.MapOf(reflect.TypeFor[uint32](), logFile))
	}
	expect(&missing.flushSignal, pathFlushSignal, reflect.TypeFor[*sync.Cond]())
	if missing.flushSignal != nil { // the signal also provides the lock
		expect(&missing.close, pathLock, reflect.TypeFor[sync.RWMutex]())
	}
	expect(&missing.valueSync, pathValueLock, reflect.TypeFor[sync.RWMutex]())
	expect(&missing.valueSync, pathNewestValue, reflect.TypeFor[uint32]())
	expect(&missing.valueSync, pathValueOption, reflect.TypeFor[badger.Options]())
	return missing
}

// typeAt returns nil if t has no field at the path.
func typeAt(t reflect.Type, path string) reflect.Type {
	for name := range strings.SplitSeq(path, ".") {
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		if t.Kind() != reflect.Struct {
			return nil
		}
		f, ok := t.FieldByName(name)
		if !ok {
			return nil
		}
		t = f.Type
	}
	return t
}

// valueAt returns the settable field at a path that findMissingFields has accepted.
func valueAt(v reflect.Value, path string) reflect.Value {
	for name := range strings.SplitSeq(path, ".") {
		f := reflect.Indirect(v).FieldByName(name)
		v = reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
	}
	return v
}

func pointerAt[T any](v reflect.Value, path string) *T {
	return valueAt(v, path).Addr().Interface().(*T)
}

func mappingOf(logFile reflect.Value) *z.MmapFile {
	return *pointerAt[*z.MmapFile](logFile, pathMapping)
}

// badgerFields gives access to private fields of a badger.DB, because Badger has no API to close
// without a flush or a sync, or to stop retrying a failed flush. A fork of Badger would not apply
// to programs that import coordd.
type badgerFields struct {
	active  reflect.Value // *memTable; nil if Badger failed to create the file
	sealed  reflect.Value // []*memTable that are not flushed yet
	flushes reflect.Value // chan *memTable
	flushed *sync.Cond    // signals space in flushes; its lock protects active and sealed
	values  reflect.Value // map[uint32]*logFile: the value log

	// These are nil if Badger lacks one of them.
	valueLock    *sync.RWMutex // protects values and newestValue
	newestValue  *uint32
	valueOptions *badger.Options
}

// fieldsOf requires that no field for closing is missing.
func fieldsOf(db *badger.DB) *badgerFields {
	v := reflect.ValueOf(db)
	f := &badgerFields{
		active:  valueAt(v, pathActive),
		sealed:  valueAt(v, pathSealed),
		flushes: valueAt(v, pathFlushes),
		values:  valueAt(v, pathValueFiles),
	}
	if linkedFields().flushSignal == nil {
		f.flushed = *pointerAt[*sync.Cond](v, pathFlushSignal)
	} else { // the writers of older versions poll
		f.flushed = sync.NewCond(pointerAt[sync.RWMutex](v, pathLock))
	}
	if linkedFields().valueSync == nil {
		f.valueLock = pointerAt[sync.RWMutex](v, pathValueLock)
		f.newestValue = pointerAt[uint32](v, pathNewestValue)
		f.valueOptions = pointerAt[badger.Options](v, pathValueOption)
	}
	return f
}

// sealActive keeps DB.Close from flushing the active memtable. No transaction may run afterwards.
func (f *badgerFields) sealActive() {
	f.flushed.L.Lock()
	defer f.flushed.L.Unlock()
	if !f.active.IsNil() {
		f.sealed.Set(reflect.Append(f.sealed, f.active))
		f.active.SetZero()
	}
}

// skipFlushes discards flush requests until Badger closes, so that no writer waits for a flush.
// The memtables stay readable and keep their files.
func (f *badgerFields) skipFlushes() {
	for open := true; open; {
		_, open = f.flushes.Recv()
		f.flushed.L.Lock()
		f.flushed.Broadcast()
		f.flushed.L.Unlock()
	}
}

// drainSealed removes the memtables that DB.Close did not flush, and returns their files.
func (f *badgerFields) drainSealed() (files []*z.MmapFile) {
	for _, memtable := range f.sealed.Seq2() {
		files = append(files, mappingOf(valueAt(memtable, pathWAL)))
	}
	f.sealed.SetZero()
	return files
}

// valueFiles returns the whole value log. No transaction may be running.
func (f *badgerFields) valueFiles() (files []*z.MmapFile) {
	for _, file := range f.values.Seq2() {
		files = append(files, mappingOf(file))
	}
	return files
}

// disableValueSyncs returns the ID of the newest value log file, or false if Badger keeps syncing.
// The remaining methods require true.
func (f *badgerFields) disableValueSyncs() (newest uint32, ok bool) {
	if f.valueOptions == nil {
		return 0, false
	}
	f.valueOptions.SyncWrites = false // the memtables have their own copy
	return *f.newestValue, true
}

// valueFilesFrom returns the value log files from the ID first to the newest.
func (f *badgerFields) valueFilesFrom(first uint32) (files []*z.MmapFile, newest uint32, err error) {
	f.valueLock.RLock()
	defer f.valueLock.RUnlock()
	for id := first; id <= *f.newestValue; id++ {
		file := f.values.MapIndex(reflect.ValueOf(id))
		if !file.IsValid() {
			return nil, 0, fmt.Errorf("value log file %d is missing from Badger's %s; %s", id, pathValueFiles, badgerRemedy)
		}
		files = append(files, mappingOf(file))
	}
	return files, *f.newestValue, nil
}

// activeFiles returns the files that the next transaction writes. No commit may be running.
func (f *badgerFields) activeFiles() []*z.MmapFile {
	values := f.values.MapIndex(reflect.ValueOf(*f.newestValue))
	if f.active.IsNil() || !values.IsValid() {
		return nil
	}
	return []*z.MmapFile{mappingOf(valueAt(f.active, pathWAL)), mappingOf(values)}
}

// transactionLimits mirrors Badger's checkAndSetOptions, because the log needs the limits before it
// opens the database.
func transactionLimits(memTableBytes int64) (bytes, entries int) {
	bytes = int(15 * memTableBytes / 100)
	return bytes, bytes / skl.MaxNodeSize
}

// costBytes returns an upper bound on Badger's size estimate for a key and value.
func costBytes(key, value int) int { return key + value + 24 }

// flushFailed is the message that Badger's flush goroutine logs before each retry.
const flushFailed = "error flushing memtable to disk: %v, retrying"

// harmlessMessages are the formats of the errors and warnings that do not affect the log. After any
// other one, data may be lost or inaccessible.
var harmlessMessages = []string{
	"MANIFEST delete: table %d has already been removed",
	"Unable to get stats for value log fid: %d err: %+v",
	"We shouldn't reach batch size of zero.",
	"while deleting file: %s, err: %v", // a WAL whose table is durable, and that Badger replays again
	"unable to decrease reference of table: %s while verifying checksum with error: %s",
}

// manifestVersion matches Badger's untyped error, without the link to Badger's own remedy.
var manifestVersion = regexp.MustCompile(`manifest has unsupported version: (\d+) \(we support (\d+)\)`)

// manifestVersions returns false unless err rejects the format version of the manifest.
func manifestVersions(err error) (stored, supported string, ok bool) {
	match := manifestVersion.FindStringSubmatch(err.Error())
	if match == nil {
		return "", "", false
	}
	return match[1], match[2], true
}
