package datadir

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"hash/crc32"
	"io"
	"maps"
	"runtime"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// A converted backup has the users' default namespaces in the metadata of its first member, which the
// restore of an earlier release discards. Without them, a restore could move a user's locks and jobs.
const (
	defaultsKey = "coordd=default-namespaces"
	// MaxDefaultsBytes keeps the file's header within the 1 MiB that earlier releases read.
	MaxDefaultsBytes = 900 << 10
)

// Downgrade writes a snapshot file for the release with the version target, with bounded memory. A
// file that the release can already restore is copied. The configuration keeps its versions, because a
// restore derives the version limit from them. defaults is the result of machine.UserDefaults.Encode.
func Downgrade(ctx context.Context, w io.Writer, snapshot storage.SnapshotReader, target uint32, defaults []byte) error {
	info := snapshot.Info()
	file := func() io.Reader { return cancelableReader{ctx, io.NewSectionReader(snapshot, 0, info.Size)} }
	var state io.Reader
	openState := func() (_ io.Reader, err error) {
		_, state, err = snapstore.OpenStream(yieldingReader{file()}, "of the leader")
		return state, err
	}
	if _, err := openState(); err != nil {
		return err
	}
	needed, err := machine.NeedsDowngrade(state, target)
	if err != nil {
		return err
	}
	if !needed {
		_, err := io.Copy(w, file())
		return err
	}
	if len(defaults) > 0 {
		info.Meta.Config = info.Meta.Config.Clone()
		first := &info.Meta.Config.Members[0]
		first.Metadata = maps.Collect(maps.All(first.Metadata)) // never nil
		first.Metadata[defaultsKey] = string(defaults)
	}
	out := newFileWriter(w, &info.Meta)
	if err := machine.Downgrade(out, openState, target); err != nil {
		return err
	}
	// The new checksums must not hide damage that only the source's trailer reveals.
	if _, err := io.Copy(io.Discard, state); err != nil {
		return err
	}
	return out.end()
}

// reinstateDefaults restores the default namespaces of a converted backup.
func (s *seed) reinstateDefaults() error {
	members := s.recovery.Meta.Config.Members
	if len(members) == 0 || members[0].Metadata[defaultsKey] == "" {
		return nil
	}
	var secret [machine.ClusterSecretBytes]byte
	_, _ = rand.Read(secret[:]) // crypto/rand.Read never fails
	return s.machine.ReinstateDefaults([]byte(members[0].Metadata[defaultsKey]), secret)
}

// yieldingReader yields before each read, because the leader's other work is latency-sensitive.
type yieldingReader struct{ io.Reader }

func (r yieldingReader) Read(p []byte) (int, error) {
	runtime.Gosched()
	return r.Reader.Read(p)
}

// fileWriter writes version 1 of the file layout that package snapstore describes. That package
// writes only named files, which a crash would leave behind, and may move on to a layout that
// release 0.4.0 cannot read. fileWriter stops writing after the first error.
type fileWriter struct {
	w      io.Writer
	sum    hash.Hash // of all written parts
	data   []byte    // of the next block
	part   []byte    // encoding buffer
	blocks uint64
	bytes  uint64
	err    error
}

func newFileWriter(w io.Writer, meta *raft.SnapshotMeta) *fileWriter {
	f := &fileWriter{w: w, sum: sha256.New()}
	encoded := meta.Encode()
	header := binary.BigEndian.AppendUint16([]byte("coordsnp"), 1)
	header = binary.BigEndian.AppendUint32(header, uint32(len(encoded)))
	f.writePart(append(header, encoded...))
	return f
}

// Write implements io.Writer.
func (f *fileWriter) Write(p []byte) (written int, err error) {
	for written < len(p) && f.err == nil {
		n := min(len(p)-written, snapstore.BlockBytes-len(f.data))
		f.data = append(f.data, p[written:written+n]...)
		written += n
		if len(f.data) == snapstore.BlockBytes {
			f.writeBlock()
		}
	}
	return written, f.err
}

func (f *fileWriter) writeBlock() {
	block := append(f.part[:0], 'b')
	block = binary.BigEndian.AppendUint32(block, uint32(f.blocks))
	block = binary.BigEndian.AppendUint32(block, uint32(len(f.data)))
	f.writePart(append(block, f.data...))
	f.blocks++
	f.bytes += uint64(len(f.data))
	f.data = f.data[:0]
}

// end writes the last block and the trailer.
func (f *fileWriter) end() error {
	if len(f.data) > 0 {
		f.writeBlock()
	}
	trailer := binary.BigEndian.AppendUint64([]byte{'e'}, f.blocks)
	trailer = binary.BigEndian.AppendUint64(trailer, f.bytes)
	f.writePart(f.sum.Sum(trailer))
	return f.err
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// writePart writes a part and its checksum.
func (f *fileWriter) writePart(part []byte) {
	if f.err != nil {
		return
	}
	f.part = binary.BigEndian.AppendUint32(part, crc32.Checksum(part, castagnoli))
	f.sum.Write(f.part)
	_, f.err = f.w.Write(f.part)
}
