package snapstore

import (
	"fmt"
	"io"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Details holds the contents of a snapshot's header and trailer.
type Details struct {
	storage.SnapshotInfo
	Version int      // file format version
	Blocks  uint64   // number of data blocks
	Bytes   uint64   // size of the state machine's data
	SHA256  [32]byte // checksum of everything before the trailer
}

// Inspect reads a snapshot's header and trailer and checks them against the file size. It does not
// read the blocks; use Verify for that.
func Inspect(path string) (Details, error) {
	r, err := openFile(path)
	if err != nil {
		return Details{}, err
	}
	defer r.Close()
	return r.details(), nil
}

// Verify is like Inspect but also verifies the whole file.
func Verify(path string) (Details, error) {
	r, err := openFile(path)
	if err != nil {
		return Details{}, err
	}
	defer r.Close()
	if _, err := io.Copy(io.Discard, r); err != nil {
		return Details{}, err
	}
	return r.details(), nil
}

func (r *reader) details() Details {
	return Details{
		SnapshotInfo: r.info,
		Version:      version,
		Blocks:       r.trailer.blocks,
		Bytes:        r.trailer.bytes,
		SHA256:       r.trailer.sum,
	}
}

func readHeader(src io.ReaderAt, size int64) (*raft.SnapshotMeta, int, error) {
	b := make([]byte, headerFixed)
	if err := readFull(src, b, 0); err != nil {
		return nil, 0, fmt.Errorf("header: %w", err)
	}
	n, err := headerBytes(b)
	if err != nil {
		return nil, 0, fmt.Errorf("header: %w", err)
	}
	if int64(n) > size {
		return nil, 0, fmt.Errorf("header size %d exceeds file size %d: %w", n, size, io.ErrUnexpectedEOF)
	}
	b = make([]byte, n)
	if err := readFull(src, b, 0); err != nil {
		return nil, 0, fmt.Errorf("header: %w", err)
	}
	meta, err := parseHeader(b)
	if err != nil {
		return nil, 0, fmt.Errorf("header: %w", err)
	}
	return &meta, n, nil
}

// readTrailer reads the trailer and checks it against the header and file sizes.
func readTrailer(src io.ReaderAt, size int64, header int) (trailer, error) {
	if size < int64(header)+endBytes {
		return trailer{}, fmt.Errorf("file of %d bytes is too short for a trailer: %w", size, io.ErrUnexpectedEOF)
	}
	b := make([]byte, endBytes)
	if err := readFull(src, b, size-endBytes); err != nil {
		return trailer{}, fmt.Errorf("trailer: %w", err)
	}
	e, err := parseTrailer(b)
	if err != nil {
		return trailer{}, fmt.Errorf("trailer: %w", err)
	}
	if expected, ok := e.fileBytes(header); !ok || expected != size {
		return trailer{}, fmt.Errorf("trailer declares %d blocks with %d bytes, which does not match file size %d",
			e.blocks, e.bytes, size)
	}
	return e, nil
}
