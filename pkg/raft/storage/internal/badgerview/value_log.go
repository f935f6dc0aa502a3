package badgerview

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"
)

// PointerBytes is the size of a reference to the value log.
const PointerBytes = 12

type valueLog struct {
	data []byte // mapped
	read int64  // end of the last value that the View returned
}

func (v *View) openValueLog(id uint32, path string) error {
	f, size, err := openLogFile(path)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := v.mapFile(f, size)
	v.valueLogs[id] = &valueLog{data: data}
	return err
}

// copyMapped is like copy, but returns an error if the disk cannot read a page of from.
func copyMapped(to, from []byte) (err error) {
	defer recoverAsError(&err)
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	copy(to, from)
	return nil
}

// readValueLog returns the value that an encoded pointer refers to.
func (v *View) readValueLog(pointer []byte) ([]byte, error) {
	if len(pointer) != PointerBytes {
		return nil, fmt.Errorf("pointer has %d bytes", len(pointer))
	}
	id := binary.NativeEndian.Uint32(pointer)
	length := int64(binary.NativeEndian.Uint32(pointer[4:]))
	offset := int64(binary.NativeEndian.Uint32(pointer[8:]))
	log := v.valueLogs[id]
	if log == nil || offset+length > int64(len(log.data)) {
		return nil, fmt.Errorf(valueLogName+" is missing or truncated", id)
	}
	v.buf = resize(v.buf, length)
	if err := copyMapped(v.buf, log.data[offset:]); err != nil {
		return nil, fmt.Errorf("failed to read offset %d of "+valueLogName+": %w", offset, id, err)
	}
	r, err := parseRecord(v.buf)
	if err != nil {
		return nil, fmt.Errorf("offset %d of "+valueLogName+": %w", offset, id, err)
	}
	log.read = max(log.read, offset+length)
	return r.value, nil
}

// BytesRead returns the offset after the last value that Ascend has read from a value log file.
func (v *View) BytesRead(id uint32) int64 {
	if log := v.valueLogs[id]; log != nil {
		return log.read
	}
	return 0
}

// ValueLog describes the newest value log file, which badger.Open truncates.
type ValueLog struct {
	ID    uint32
	Bytes int64
	// Kept is the size after the truncation, or -1 if badger.Open would fail to read the file.
	Kept int64
}

// NewestValueLog reads the newest value log file in dir. The result is zero if dir has none.
func NewestValueLog(dir string) (ValueLog, error) {
	var newest ValueLog
	err := eachLogFile(dir, valueLogName, func(id uint32, _ string) error {
		newest.ID = max(newest.ID, id)
		return nil
	})
	if err != nil || newest.ID == 0 {
		return newest, err
	}
	f, size, err := openLogFile(ValueLogPath(dir, newest.ID))
	if err != nil {
		return newest, err
	}
	defer f.Close()
	newest.Bytes = size
	newest.Kept, err = readRecords(f, size, func(record) bool { return true })
	if errors.Is(err, errBadVarint) {
		newest.Kept = -1
		return newest, nil
	}
	return newest, err
}

// AllKeys reports whether accept returns true for every key in a closed value log file. AllKeys
// returns an error at an unreadable value, because other values may follow.
func AllKeys(path string, accept func(key []byte) bool) (bool, error) {
	f, size, err := openLogFile(path)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if size < FileHeaderBytes {
		return false, io.ErrUnexpectedEOF
	}
	accepted := true
	end, err := readRecords(f, size, func(r record) bool {
		accepted = accept(y.ParseKey(r.key))
		return accepted
	})
	if err != nil || !accepted {
		return false, err
	}
	// A power failure can undo the truncation that removes a file's unused space.
	for rest := bufio.NewReaderSize(io.NewSectionReader(f, end, size-end), 64<<10); ; {
		switch b, err := rest.ReadByte(); {
		case errors.Is(err, io.EOF):
			return true, nil
		case err != nil:
			return false, err
		case b != 0:
			return false, fmt.Errorf("offset %d: %w", end, errBadRecord)
		}
	}
}

// ValueBytes returns the length of an item's value without reading the value. For the value log,
// Badger's ValueSize assumes that the length has a varint of two bytes.
func ValueBytes(item *badger.Item) int {
	n := item.ValueSize()
	inTree := item.EstimatedSize() == item.KeySize()+n
	if !inTree && n > 1<<14 {
		n--
	}
	return int(n)
}
