package ledger

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// BlockBytes is the alignment of WAL writes. A failed write is assumed to corrupt only the blocks
// that it touches.
const BlockBytes = 4096

const (
	writeMagic   = "crdJ"
	writeVersion = 1
)

const (
	linkBytes = 8 + 4
	// writeHeadBytes covers the magic, version, length, incarnation, member, offset, number,
	// previous link, cluster ID, mark, record and entry count.
	writeHeadBytes = 4 + 1 + 4 + 16 + 8 + 8 + 8 + linkBytes + 16 + (2*8 + 16) + EncodedRecordBytes + 4
	// writeHeadMinBytes covers the fields common to all versions: everything up to the member, and
	// the trailing checksum.
	writeHeadMinBytes = 4 + 1 + 4 + 16 + 8 + 4
	// WriteExtraBytes is the overhead of a WAL write, excluding padding.
	WriteExtraBytes = writeHeadBytes + 4
	// valueLengthBytes is the size of the length prefix of each encoded entry.
	valueLengthBytes = 4
)

// Link identifies a WAL write by its number and checksum. Writes and slots share one counter. The
// zero Link precedes the first write.
type Link struct {
	Number uint64
	Sum    uint32
}

func appendLink(dst []byte, l Link) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(dst, l.Number), l.Sum)
}

func (d *decoder) link() Link { return Link{Number: d.uint64(), Sum: d.uint32()} }

// Write is one self-contained WAL write. It holds a slot, the appended entries and the resulting
// record.
type Write struct {
	Link
	Prev    Link
	Offset  int64 // offset in the WAL
	Bytes   int   // size without padding
	Slot    Slot  // Owner omits the cluster and member names
	Record  Record
	Entries int
	Values  []byte // entries encoded by AppendValue
}

// Blocks returns the bytes that the write occupies in the WAL, including padding.
func (w *Write) Blocks() int64 { return blocks(w.Bytes) }

// After returns the index that precedes the write's entries. The write truncates any existing
// entries after it.
func (w *Write) After() uint64 { return w.Record.End.Last - uint64(w.Entries) }

// ValueBytes returns the space that an entry with dataBytes bytes of data occupies in a WAL write.
func ValueBytes(dataBytes int) int { return valueLengthBytes + EntryValueBytes(dataBytes) }

// AppendValue appends the length-prefixed encoding of e, whose predecessor has the hash prev. value
// aliases all, which is not reallocated if dst has enough capacity.
func AppendValue(dst []byte, prev storage.Hash, e *raft.Entry) (all, value []byte, hash storage.Hash) {
	dst = binary.BigEndian.AppendUint32(dst, uint32(EntryValueBytes(len(e.Data))))
	at := len(dst)
	dst, hash = AppendEntryValue(dst, prev, e)
	return dst, dst[at:len(dst):len(dst)], hash
}

// NextValue splits the first encoded entry from values. It returns nil if values is empty or
// truncated.
func NextValue(values []byte) (value, rest []byte) {
	if len(values) < valueLengthBytes {
		return nil, nil
	}
	n := uint64(binary.BigEndian.Uint32(values))
	values = values[valueLengthBytes:]
	if n > uint64(len(values)) {
		return nil, nil
	}
	return values[:n:n], values[n:]
}

// Append appends the encoding of w and sets w.Bytes and w.Sum. Slot and Record identify the owner.
func (w *Write) Append(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, writeMagic...)
	dst = append(dst, writeVersion)
	w.Bytes = WriteExtraBytes + len(w.Values)
	dst = binary.BigEndian.AppendUint32(dst, uint32(w.Bytes))
	dst = append(dst, w.Record.Incarnation[:]...)
	dst = binary.BigEndian.AppendUint64(dst, uint64(w.Record.Member))
	dst = binary.BigEndian.AppendUint64(dst, uint64(w.Offset))
	dst = binary.BigEndian.AppendUint64(dst, w.Number)
	dst = appendLink(dst, w.Prev)
	dst = append(dst, w.Slot.ClusterID[:]...)
	dst = appendMark(dst, w.Slot.Mark)
	r := w.Record
	r.Journal = [2]Link{} // already encoded as Link and Prev
	dst = AppendRecord(dst, &r)
	dst = binary.BigEndian.AppendUint32(dst, uint32(w.Entries))
	dst = seal(append(dst, w.Values...), start)
	w.Sum = binary.BigEndian.Uint32(dst[len(dst)-4:])
	return dst
}

// errOffsetMismatch indicates that a write was found at a different offset than its header records.
var errOffsetMismatch = errors.New("offset mismatch")

// WriteLength returns the size of the write that starts with head, or 0 if head is not a write
// header.
func WriteLength(head []byte) int {
	if len(head) < len(writeMagic)+5 || string(head[:len(writeMagic)]) != writeMagic {
		return 0
	}
	return int(binary.BigEndian.Uint32(head[len(writeMagic)+1:]))
}

// ParseWrite decodes the write in b and verifies its WAL offset and owner. The result's Values
// alias b.
func ParseWrite(b []byte, offset int64, owner *Identity) (Write, error) {
	n := WriteLength(b)
	switch {
	case n == 0:
		return Write{}, errMagic
	case n < writeHeadMinBytes || n > len(b):
		return Write{}, errLength
	}
	if _, err := unseal(b[:n]); err != nil {
		return Write{}, err
	}
	d := decoder{b: b[len(writeMagic)+5 : n-4]}
	incarnation, member := raft.Incarnation(d.bytes16()), raft.MemberID(d.uint64())
	// Check the owner before the version. Client data could be mistaken for a WAL write, but
	// clients do not know the incarnation and so cannot pass the owner check.
	switch {
	case incarnation != owner.Incarnation || member != owner.Member:
		return Write{}, ErrForeign
	case b[len(writeMagic)] > writeVersion:
		return Write{}, ErrNewer
	case b[len(writeMagic)] != writeVersion:
		return Write{}, errVersion
	case n < WriteExtraBytes:
		return Write{}, errLength
	}
	w := Write{Bytes: n, Offset: int64(d.uint64())}
	w.Link = Link{Number: d.uint64(), Sum: binary.BigEndian.Uint32(b[n-4:])}
	w.Prev = d.link()
	w.Slot = Slot{
		Number:    w.Number,
		Owner:     Identity{Member: member, Incarnation: incarnation},
		ClusterID: raft.ClusterID(d.bytes16()),
		Mark:      d.mark(),
	}
	value := d.next(EncodedRecordBytes)
	w.Entries = int(d.uint32())
	w.Values = d.b
	switch {
	case d.err != nil:
		return Write{}, d.err
	case w.Offset != offset:
		return Write{}, errOffsetMismatch
	}
	var err error
	if w.Record, err = ReadRecord(value, member, incarnation); err != nil {
		return Write{}, err
	}
	if w.Record.Journal != [2]Link{} {
		return Write{}, errNotZero
	}
	hs := &w.Record.HardState
	w.Slot.Term = hs.Term
	w.Slot.Vote = hs.Vote
	w.Slot.Promise = hs.Promise
	w.Record.Journal = [2]Link{w.Link, w.Prev}
	if uint64(w.Entries) > w.Record.End.Last-w.Record.Base.Last {
		return Write{}, fmt.Errorf("write has %d entries, more than the log holds: %w", w.Entries, errLength)
	}
	return w, nil
}
