package badgerlog

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// valueLogThreshold is the size from which Badger stores a value in its value log, where table
// compactions do not copy it. The record must stay below the threshold, because the sweeper deletes
// value log files.
const valueLogThreshold = ledger.EncodedRecordBytes + 1

// The layout of Badger's value log. A file is a header followed by values. Each value has two flag
// bytes, three varints (key length, value length and expiry), a key with a version, the data and a
// CRC-32C.
const (
	valueLogSuffix      = ".vlog"
	valueLogHeaderBytes = 20
	valueFlagBytes      = 2
	valueKeyBytes       = ledger.EntryKeyBytes + 8
	valuePointerBytes   = 12
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// inValueLog reports whether Badger writes value to its value log.
func inValueLog(value []byte) bool { return len(value) >= valueLogThreshold }

// valueBytes returns the length of an item's value without reading the value. For the value log,
// Badger's ValueSize assumes that the length has a varint of two bytes.
func valueBytes(item *badger.Item) int {
	n := item.ValueSize()
	inTree := item.EstimatedSize() == item.KeySize()+n
	if !inTree && n > 1<<14 {
		n--
	}
	return int(n)
}

// sealedValueLogs lists the value log files in dir, except for the newest, which Badger still
// writes to.
func sealedValueLogs(dir string) ([]os.FileInfo, error) {
	files, err := filesIn(dir, valueLogSuffix)
	if err != nil || len(files) == 0 {
		return nil, err
	}
	// The names are numbers, padded to six digits.
	slices.SortFunc(files, func(a, b os.FileInfo) int {
		return cmp.Or(cmp.Compare(len(a.Name()), len(b.Name())), cmp.Compare(a.Name(), b.Name()))
	})
	return files[:len(files)-1], nil
}

// sealValueLog creates an empty successor for the newest value log file. While opening, Badger
// truncates the newest file at its first corrupt value, even if intact values follow.
func (l *Log) sealValueLog(id uint32) error {
	dir := filepath.Join(l.opt.Dir, badgerDir)
	l.logger.Warn("value log file has a corrupt value; keeping the values after it",
		"file", badgerview.ValueLogPath(dir, id))
	header := func(f *os.File) error { return zeros(f, valueLogHeaderBytes) }
	if err := files.Replace(badgerview.ValueLogPath(dir, id+1), header); err != nil {
		return fmt.Errorf("failed to create a value log file: %w", err)
	}
	return nil
}

// isObsolete reports whether all entries in a sealed value log file are at or below base. A file
// with an unreadable value is never obsolete, because its later values may still be in use.
func isObsolete(path string, base uint64) (bool, error) {
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer f.Close()
	r := bufio.NewReaderSize(f, 64<<10)
	if _, err := r.Discard(valueLogHeaderBytes); err != nil {
		return false, err
	}
	for {
		head, err := r.Peek(valueFlagBytes + 3*binary.MaxVarintLen64 + valueKeyBytes)
		if err != nil && !errors.Is(err, io.EOF) {
			return false, err
		}
		index, size, ok := parseValueHead(head)
		if !ok {
			// A power failure can undo the truncation that removes a file's unused space.
			err := skipZeros(r)
			return err == nil, err
		}
		if index > base {
			return false, nil
		}
		if err := skipValue(r, size); err != nil {
			return false, fmt.Errorf("entry %d: %w", index, err)
		}
	}
}

// parseValueHead returns the index of the value that starts with b, and its size without the
// checksum.
func parseValueHead(b []byte) (index uint64, size int, ok bool) {
	var fields [3]uint64
	at := min(valueFlagBytes, len(b))
	for i := range fields {
		var n int
		if fields[i], n = binary.Uvarint(b[at:]); n <= 0 {
			return 0, 0, false
		}
		at += n
	}
	keyBytes, dataBytes := fields[0], fields[1]
	if keyBytes != valueKeyBytes || dataBytes > maxValueBytes || len(b) < at+valueKeyBytes {
		return 0, 0, false
	}
	index, ok = ledger.EntryKeyIndex(b[at : at+ledger.EntryKeyBytes])
	return index, at + valueKeyBytes + int(dataBytes), ok
}

// skipValue consumes size bytes and verifies the checksum that follows them.
func skipValue(r *bufio.Reader, size int) error {
	var sum uint32
	for size > 0 {
		chunk, err := next(r, min(size, r.Size()))
		if err != nil {
			return err
		}
		sum = crc32.Update(sum, castagnoli, chunk)
		size -= len(chunk)
	}
	stored, err := next(r, crc32.Size)
	if err == nil && binary.BigEndian.Uint32(stored) != sum {
		return fmt.Errorf("checksum mismatch: %w", ErrDamaged)
	}
	return err
}

// next consumes n bytes, which are valid until the next read.
func next(r *bufio.Reader, n int) ([]byte, error) {
	b, err := r.Peek(n)
	if err != nil {
		return nil, err
	}
	_, err = r.Discard(n)
	return b, err
}

// skipZeros consumes the rest of r, which must contain only zeros.
func skipZeros(r *bufio.Reader) error {
	for {
		switch b, err := r.ReadByte(); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case b != 0:
			return fmt.Errorf("invalid value header: %w", ErrDamaged)
		}
	}
}
