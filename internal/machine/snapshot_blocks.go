package machine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// A snapshot consists of a magic string (8 bytes), a version (2 bytes, big endian) and blocks. A
// block consists of its length, number and CRC-32C (4 bytes each, big endian), followed by length
// bytes of complete records. The CRC covers the length, number and payload, so a modified, missing,
// duplicated or reordered block is detected. Blocks are numbered from 0. The last block is empty,
// and nothing after it is read.
//
// Every later version must keep this framing, because released backup jobs verify it; see
// [NewerFormatError]. No CRC covers the version, but the checksums of a snapshot file do.

// ErrSnapshot is wrapped by every error from Restore other than a read error.
var ErrSnapshot = errors.New("machine: cannot restore snapshot")

// NewerFormatError reports a snapshot version that only a later release can decode. It matches
// [ErrSnapshot].
type NewerFormatError struct{ Version uint16 }

// Error implements error.
func (e *NewerFormatError) Error() string {
	return fmt.Sprintf("%v: unsupported version %d (this binary supports up to %d); "+
		"use the release of coordd that wrote the snapshot, or a later one", ErrSnapshot, e.Version, SnapshotVersion)
}

// Unwrap returns ErrSnapshot.
func (e *NewerFormatError) Unwrap() error { return ErrSnapshot }

const (
	snapshotMagic = "coordSM\n"
	blockHeader   = 12
	blockTarget   = 64 << 10 // a block is flushed at this size
	blockLimit    = 1 << 20  // maximum block size; far larger than any record
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func blockSum(header, payload []byte) uint32 {
	return crc32.Update(crc32.Update(0, castagnoli, header[:8]), castagnoli, payload)
}

// blockWriter writes records in blocks. It stops writing after the first error.
type blockWriter struct {
	w      io.Writer
	number uint32
	buf    []byte // header and records of the current block
	err    error
}

func newBlockWriter(w io.Writer, version uint16) *blockWriter {
	b := &blockWriter{w: w, buf: make([]byte, blockHeader, blockHeader+blockTarget+4<<10)}
	_, b.err = w.Write(binary.BigEndian.AppendUint16([]byte(snapshotMagic), version))
	return b
}

func (b *blockWriter) record(rec []byte) {
	b.buf = append(b.buf, rec...)
	if len(b.buf) >= blockHeader+blockTarget {
		b.flush()
	}
}

func (b *blockWriter) flush() {
	if b.err == nil {
		binary.BigEndian.PutUint32(b.buf[0:], uint32(len(b.buf)-blockHeader))
		binary.BigEndian.PutUint32(b.buf[4:], b.number)
		binary.BigEndian.PutUint32(b.buf[8:], blockSum(b.buf, b.buf[blockHeader:]))
		_, b.err = b.w.Write(b.buf)
	}
	b.number++
	b.buf = b.buf[:blockHeader]
}

// end flushes the remaining records and writes the terminating empty block.
func (b *blockWriter) end() error {
	if len(b.buf) > blockHeader {
		b.flush()
	}
	b.flush()
	return b.err
}

// blockReader reads the output of blockWriter.
type blockReader struct {
	r       io.Reader
	version byte
	number  uint32
	buf     []byte
}

func newBlockReader(r io.Reader) (*blockReader, error) {
	var head [len(snapshotMagic) + 2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, truncatedError(err)
	}
	if string(head[:len(snapshotMagic)]) != snapshotMagic {
		return nil, fmt.Errorf("%w: not a snapshot (bad magic)", ErrSnapshot)
	}
	v := binary.BigEndian.Uint16(head[len(snapshotMagic):])
	if v < 1 {
		return nil, fmt.Errorf("%w: invalid version %d", ErrSnapshot, v)
	}
	if v > SnapshotVersion {
		return nil, &NewerFormatError{Version: v}
	}
	return &blockReader{r: r, version: byte(v)}, nil
}

// next returns the payload of the next block, which is valid until the next call. The payload is
// empty at the end of the snapshot.
func (b *blockReader) next() ([]byte, error) {
	var head [blockHeader]byte
	if _, err := io.ReadFull(b.r, head[:]); err != nil {
		return nil, truncatedError(err)
	}
	n := binary.BigEndian.Uint32(head[0:])
	if n > blockLimit || binary.BigEndian.Uint32(head[4:]) != b.number {
		return nil, fmt.Errorf("%w: invalid header in block %d", ErrSnapshot, b.number)
	}
	if uint32(cap(b.buf)) < n {
		b.buf = make([]byte, n)
	}
	payload := b.buf[:n]
	if _, err := io.ReadFull(b.r, payload); err != nil {
		return nil, truncatedError(err)
	}
	if blockSum(head[:], payload) != binary.BigEndian.Uint32(head[8:]) {
		return nil, fmt.Errorf("%w: checksum mismatch in block %d", ErrSnapshot, b.number)
	}
	b.number++
	return payload, nil
}

// verifyBlocks reads all blocks from r, which must be positioned after the version.
func verifyBlocks(r io.Reader) error {
	blocks := &blockReader{r: r}
	for {
		if payload, err := blocks.next(); err != nil || len(payload) == 0 {
			return err
		}
	}
}

// truncatedError converts an unexpected EOF to ErrSnapshot and wraps other errors as read errors.
func truncatedError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: unexpected end of data", ErrSnapshot)
	}
	return fmt.Errorf("failed to read snapshot: %w", err)
}
