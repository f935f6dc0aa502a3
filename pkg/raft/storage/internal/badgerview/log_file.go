package badgerview

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"strconv"

	"github.com/dgraph-io/badger/v4/skl"
	"github.com/dgraph-io/badger/v4/y"
)

// Memtable and value log files have the same layout: a header followed by records. A record has two
// flag bytes, three varints (key length, value length and expiry), a key with a version, the value
// and a CRC-32C.
const (
	// FileHeaderBytes is the size of an encryption key's ID and an initialization vector. Zeros are a
	// valid header.
	FileHeaderBytes = 20

	flagBytes    = 2
	maxHeadBytes = flagBytes + 3*binary.MaxVarintLen64
)

var (
	// Badger treats errBadRecord as the end of a file, and fails to open after errBadVarint.
	errBadRecord = errors.New("record is incomplete or has a wrong checksum")
	errBadVarint = errors.New("record has an invalid header")
)

// recordHead is the part of a record before its key.
type recordHead struct {
	flags                       byte
	bytes, keyBytes, valueBytes int64
}

func (h recordHead) recordBytes() int64 { return h.bytes + h.keyBytes + h.valueBytes + crc32.Size }

func parseHead(b []byte) (recordHead, error) {
	var fields [3]uint64
	at := min(flagBytes, len(b))
	for i := range fields {
		field, n := binary.Uvarint(b[at:])
		switch {
		case n == 0:
			return recordHead{}, errBadRecord
		case n < 0:
			return recordHead{}, errBadVarint
		}
		fields[i] = field
		at += n
	}
	return recordHead{
		flags:      b[0],
		bytes:      int64(at),
		keyBytes:   int64(uint32(fields[0])),
		valueBytes: int64(uint32(fields[1])),
	}, nil
}

type record struct {
	flags      byte
	key, value []byte
}

// parseRecord decodes and verifies a record that fills b.
func parseRecord(b []byte) (record, error) {
	h, err := parseHead(b)
	if err != nil {
		return record{}, err
	}
	end := len(b) - crc32.Size
	if h.recordBytes() != int64(len(b)) {
		return record{}, errBadRecord
	}
	if crc32.Checksum(b[:end], y.CastagnoliCrcTable) != binary.BigEndian.Uint32(b[end:]) {
		return record{}, errBadRecord
	}
	return record{flags: h.flags, key: b[h.bytes:][:h.keyBytes], value: b[h.bytes+h.keyBytes : end]}, nil
}

// openLogFile opens a memtable or value log file, and returns its size.
func openLogFile(path string) (*os.File, int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	size, err := f.Seek(0, io.SeekEnd)
	var keyID [8]byte
	if err == nil && size >= FileHeaderBytes {
		_, err = f.ReadAt(keyID[:], 0)
	}
	if err == nil && keyID != [8]byte{} {
		err = errors.New("header names an unknown encryption key")
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, size, nil
}

// readRecords calls f for each record, until f returns false or a record is invalid. The record is
// valid during that call. The result is the offset after the last record that f accepted.
func readRecords(file *os.File, size int64, f func(record) bool) (int64, error) {
	offset := int64(FileHeaderBytes)
	r := bufio.NewReaderSize(io.NewSectionReader(file, offset, max(size-offset, 0)), 64<<10)
	var buf []byte
	for {
		b, err := r.Peek(maxHeadBytes)
		if err != nil && !errors.Is(err, io.EOF) {
			return offset, err
		}
		h, err := parseHead(b)
		if errors.Is(err, errBadVarint) {
			return offset, err
		}
		if err != nil || h.recordBytes() > size-offset {
			return offset, nil
		}
		buf = resize(buf, h.recordBytes())
		if _, err := io.ReadFull(r, buf); err != nil {
			return offset, err
		}
		if rec, err := parseRecord(buf); err != nil || len(rec.key) == 0 || !f(rec) {
			return offset, nil
		}
		offset += h.recordBytes()
	}
}

func resize(b []byte, n int64) []byte {
	if int64(cap(b)) < n {
		return make([]byte, n)
	}
	return b[:n]
}

// loadMemtable reads the complete transactions before the first invalid record.
func (v *View) loadMemtable(_ uint32, path string) error {
	f, size, err := openLogFile(path)
	if err != nil {
		return err
	}
	defer f.Close()
	var records []record
	committed := 0
	var version uint64 // of the open transaction, or 0
	used, err := readRecords(f, size, func(r record) bool {
		switch {
		case r.flags&flagTransaction != 0:
			if version != 0 && version != y.ParseTs(r.key) {
				return false
			}
			version = y.ParseTs(r.key)
		case r.flags&flagTransactionEnd != 0:
			if string(r.value) != strconv.FormatUint(version, 10) {
				return false
			}
			version = 0
			committed = len(records)
			return true
		case version != 0:
			return false
		default: // a record outside a transaction
			committed++
		}
		records = append(records, record{flags: r.flags, key: bytes.Clone(r.key), value: bytes.Clone(r.value)})
		return true
	})
	if err != nil {
		return err
	}
	const nodeBytes = int64(skl.MaxNodeSize + 8) // with alignment
	list := skl.NewSkiplist(used + int64(committed+2)*nodeBytes)
	for _, r := range records[:committed] {
		list.Put(r.key, y.ValueStruct{Meta: r.flags, Value: r.value})
	}
	v.MemtableBytes = max(v.MemtableBytes, list.MemSize())
	v.sources = append(v.sources, func() y.Iterator { return list.NewUniIterator(false) })
	return nil
}
