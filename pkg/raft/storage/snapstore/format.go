package snapstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// File layout, with big-endian integers and sizes in bytes:
//
//	header   magic (8), version (2), metadata length (4), metadata, CRC-32C (4)
//	block    'b', number from 0 (4), length (4), data, CRC-32C (4)
//	trailer  'e', blocks (8), data bytes (8), SHA-256 of all earlier parts (32), CRC-32C (4)
//
// Each CRC covers its part from the first byte. Every block holds BlockBytes bytes, except that the
// last holds 1 to BlockBytes, so the encoding is canonical.
const (
	magic   = "coordsnp"
	version = 1

	// BlockBytes is the amount of state machine data in one checksummed block.
	BlockBytes = 64 << 10

	headerFixed = len(magic) + 2 + 4
	blockFixed  = 1 + 4 + 4
	sumBytes    = 4
	endBytes    = 1 + 8 + 8 + 32 + sumBytes
	maxBlock    = blockFixed + BlockBytes + sumBytes

	// maxMetaBytes limits the metadata, which consists mostly of the configuration.
	maxMetaBytes = 1 << 20

	kindBlock = 'b'
	kindEnd   = 'e'
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Details reported with storage.ErrSnapshotDamaged.
var (
	errChecksum = errors.New("checksum mismatch")
	errMagic    = errors.New("not a snapshot")
)

func seal(b []byte, from int) []byte {
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b[from:], castagnoli))
}

func sealed(b []byte) bool {
	n := len(b) - sumBytes
	return n >= 0 && crc32.Checksum(b[:n], castagnoli) == binary.BigEndian.Uint32(b[n:])
}

// appendHeader appends the file header. It rejects metadata that could not be decoded again.
func appendHeader(dst []byte, meta *raft.SnapshotMeta) ([]byte, error) {
	b := meta.Encode()
	if len(b) > maxMetaBytes {
		return nil, fmt.Errorf("metadata size %d exceeds the limit of %d bytes", len(b), maxMetaBytes)
	}
	if _, err := raft.DecodeSnapshotMeta(b); err != nil {
		return nil, err
	}
	start := len(dst)
	dst = binary.BigEndian.AppendUint16(append(dst, magic...), version)
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(b)))
	return seal(append(dst, b...), start), nil
}

// headerBytes returns the size of a header, given its first headerFixed bytes.
func headerBytes(b []byte) (int, error) {
	if string(b[:len(magic)]) != magic {
		return 0, errMagic
	}
	if v := binary.BigEndian.Uint16(b[len(magic):]); v != version {
		return 0, fmt.Errorf("got version %d, want %d: %w", v, version, storage.ErrSnapshotVersion)
	}
	n := binary.BigEndian.Uint32(b[len(magic)+2:])
	if n > maxMetaBytes {
		return 0, fmt.Errorf("metadata size %d exceeds the limit of %d bytes", n, maxMetaBytes)
	}
	return headerFixed + int(n) + sumBytes, nil
}

// parseHeader decodes a complete header.
func parseHeader(b []byte) (raft.SnapshotMeta, error) {
	if !sealed(b) {
		return raft.SnapshotMeta{}, errChecksum
	}
	return raft.DecodeSnapshotMeta(b[headerFixed : len(b)-sumBytes])
}

func appendBlock(dst []byte, number uint32, data []byte) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint32(append(dst, kindBlock), number)
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(data)))
	return seal(append(dst, data...), start)
}

// blockBytes returns the size of a block, given its first blockFixed bytes, and verifies the block
// number.
func blockBytes(b []byte, number uint32) (int, error) {
	if got := binary.BigEndian.Uint32(b[1:]); got != number {
		return 0, fmt.Errorf("unexpected block number %d", got)
	}
	n := binary.BigEndian.Uint32(b[5:])
	if n == 0 || n > BlockBytes {
		return 0, fmt.Errorf("invalid block length %d", n)
	}
	return blockFixed + int(n) + sumBytes, nil
}

// trailer is the last part of a file.
type trailer struct {
	blocks, bytes uint64
	sum           [32]byte
}

func appendTrailer(dst []byte, e *trailer) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint64(append(dst, kindEnd), e.blocks)
	dst = binary.BigEndian.AppendUint64(dst, e.bytes)
	return seal(append(dst, e.sum[:]...), start)
}

func parseTrailer(b []byte) (e trailer, err error) {
	if len(b) != endBytes || b[0] != kindEnd {
		return e, errors.New("missing trailer")
	}
	if !sealed(b) {
		return e, errChecksum
	}
	e.blocks = binary.BigEndian.Uint64(b[1:])
	e.bytes = binary.BigEndian.Uint64(b[9:])
	e.sum = [32]byte(b[17:])
	return e, nil
}

// fileBytes returns the file size implied by the trailer and the header size. It reports false if
// the trailer's counts are inconsistent.
func (e *trailer) fileBytes(header int) (int64, bool) {
	if e.blocks > 1<<32 || e.blocks != (e.bytes+BlockBytes-1)/BlockBytes {
		return 0, false
	}
	return int64(header) + int64(e.bytes) + int64(e.blocks)*(blockFixed+sumBytes) + endBytes, true
}
