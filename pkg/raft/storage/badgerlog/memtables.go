package badgerlog

import (
	"errors"
	"reflect"
	"sync"

	"github.com/dgraph-io/badger/v4"
)

// memtables gives access to private fields of a badger.DB, because Badger has no API to close
// without a flush or to stop retrying a failed flush (docs/internals/decisions.md).
type memtables struct {
	active  reflect.Value // *memTable; nil if Badger failed to create the file
	sealed  reflect.Value // []*memTable that are not flushed yet
	flushes reflect.Value // chan *memTable
	flushed *sync.Cond    // signals space in flushes; its lock protects active and sealed
}

// mappedFile is a memtable's WAL. A negative size closes the file without truncating it.
type mappedFile interface{ Close(size int64) error }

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
	switch {
	case !ok || !wal.Type.Implements(reflect.TypeFor[mappedFile]()),
		!hasType(m.sealed, reflect.SliceOf(memtable)),
		!hasType(m.flushes, reflect.ChanOf(reflect.BothDir, memtable)),
		!hasType(cond, reflect.TypeFor[*sync.Cond]()):
		return nil
	}
	m.flushed = cond.Interface().(*sync.Cond)
	return m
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
		wal := field(m.sealed.Index(i), "wal").Interface().(mappedFile)
		errs = append(errs, wal.Close(-1))
	}
	m.sealed.SetZero()
	return errors.Join(errs...)
}
