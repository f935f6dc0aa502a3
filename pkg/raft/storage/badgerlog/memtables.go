package badgerlog

import (
	"errors"
	"reflect"
	"sync"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/ristretto/v2/z"
)

// memtables gives access to private fields of a badger.DB, because Badger has no API to close
// without a flush or a sync, or to stop retrying a failed flush (docs/internals/decisions.md).
type memtables struct {
	active  reflect.Value // *memTable; nil if Badger failed to create the file
	sealed  reflect.Value // []*memTable that are not flushed yet
	flushes reflect.Value // chan *memTable
	flushed *sync.Cond    // signals space in flushes; its lock protects active and sealed
	values  reflect.Value // map[uint32]*logFile: the value log
}

// memtablesOf returns nil if the program links a version of Badger with different fields.
func memtablesOf(db *badger.DB) *memtables {
	v := reflect.ValueOf(db)
	m := &memtables{active: field(v, "mt"), sealed: field(v, "imm"), flushes: field(v, "flushChan")}
	if m.active.Kind() != reflect.Pointer || m.active.Type().Elem().Kind() != reflect.Struct {
		return nil
	}
	memtable := m.active.Type()
	wal, ok := memtable.Elem().FieldByName("wal")
	cond := field(v, "flushCond")
	if log := field(v, "vlog"); log.Kind() == reflect.Struct {
		m.values = field(log.Addr(), "filesMap")
	}
	switch {
	case !ok || !isLogFile(wal.Type),
		!hasType(m.values, reflect.MapOf(reflect.TypeFor[uint32](), wal.Type)),
		!hasType(m.sealed, reflect.SliceOf(memtable)),
		!hasType(m.flushes, reflect.ChanOf(reflect.BothDir, memtable)),
		!hasType(cond, reflect.TypeFor[*sync.Cond]()):
		return nil
	}
	m.flushed = cond.Interface().(*sync.Cond)
	return m
}

// useDB makes a newly opened database the log's.
func (l *Log) useDB(db *badger.DB) {
	m := memtablesOf(db)
	l.db = db
	l.values = takeOverValueSyncs(db, m)
	l.badger.memtables.Store(m)
}

// field returns a settable field of the struct behind pointer, or the zero Value.
func field(pointer reflect.Value, name string) reflect.Value {
	f := pointer.Elem().FieldByName(name)
	if !f.IsValid() {
		return f
	}
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
}

func hasType(v reflect.Value, t reflect.Type) bool { return v.IsValid() && v.Type() == t }

// isLogFile reports whether t is the type of a memtable's WAL and of a value log file.
func isLogFile(t reflect.Type) bool {
	if t.Kind() != reflect.Pointer || t.Elem().Kind() != reflect.Struct {
		return false
	}
	mapped, ok := t.Elem().FieldByName("MmapFile")
	return ok && mapped.Type == reflect.TypeFor[*z.MmapFile]()
}

func mappedFile(logFile reflect.Value) *z.MmapFile {
	return field(logFile, "MmapFile").Interface().(*z.MmapFile)
}

// release closes a log file. Badger's own Close would retry a failed sync, and ignores a released
// file.
func release(logFile reflect.Value) error {
	f := mappedFile(logFile)
	if f.Fd == nil {
		return nil
	}
	err := errors.Join(z.Munmap(f.Data), f.Fd.Close())
	*f = z.MmapFile{}
	return err
}

// releaseValueLog closes the value log before DB.Close does. No transaction may run afterwards.
func (m *memtables) releaseValueLog() error {
	var errs []error
	for _, file := range m.values.Seq2() {
		errs = append(errs, release(file))
	}
	return errors.Join(errs...)
}

// sealActive keeps DB.Close from flushing the active memtable. No transaction may run afterwards.
func (m *memtables) sealActive() {
	m.flushed.L.Lock()
	defer m.flushed.L.Unlock()
	if !m.active.IsNil() {
		m.sealed.Set(reflect.Append(m.sealed, m.active))
		m.active.SetZero()
	}
}

// skipFlushes discards flush requests until Badger closes, so that no writer waits for a flush.
// The memtables stay readable and keep their files.
func (m *memtables) skipFlushes() {
	for open := true; open; {
		_, open = m.flushes.Recv()
		m.flushed.L.Lock()
		m.flushed.Broadcast()
		m.flushed.L.Unlock()
	}
}

// closeFiles closes the files of the memtables that DB.Close did not flush.
func (m *memtables) closeFiles() error {
	var errs []error
	for i := range m.sealed.Len() {
		errs = append(errs, release(field(m.sealed.Index(i), "wal")))
	}
	m.sealed.SetZero()
	return errors.Join(errs...)
}
