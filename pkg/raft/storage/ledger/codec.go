package ledger

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// EntryPrefix is the first byte of an entry's key. The big-endian index follows, so keys sort in
// index order.
const EntryPrefix = 'e'

// RecordKey is the key of the Record.
var RecordKey = []byte{'h'}

// EntryKeyBytes is the size of an entry's key.
const EntryKeyBytes = 9

// AppendEntryKey appends the key of the entry at index.
func AppendEntryKey(dst []byte, index uint64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, EntryPrefix), index)
}

// EntryKeyIndex is the inverse of AppendEntryKey. It reports false if key is not an entry key.
func EntryKeyIndex(key []byte) (uint64, bool) {
	if len(key) != EntryKeyBytes || key[0] != EntryPrefix {
		return 0, false
	}
	return binary.BigEndian.Uint64(key[1:]), true
}

// Encoding versions. Readers reject unknown versions. A version 1 record belongs to a log that was
// never compacted, so it has a zero base and no cluster ID. Version 1 and 2 records belong to logs
// without a WAL.
const (
	entryVersion   = 1
	recordVersion1 = 1
	recordVersion2 = 2
	recordVersion  = 3
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var (
	errShort    = errors.New("too short")
	errVersion  = errors.New("unknown version")
	errChecksum = errors.New("checksum mismatch")
	errLength   = errors.New("invalid length")
	errMagic    = errors.New("invalid magic number")
	errNotZero  = errors.New("unexpected trailing data")
	errFlag     = errors.New("invalid boolean value")
)

// seal appends the CRC-32C of b[from:].
func seal(b []byte, from int) []byte {
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b[from:], castagnoli))
}

// unseal checks and removes the checksum that seal appended.
func unseal(b []byte) ([]byte, error) {
	if len(b) < 4 {
		return nil, errShort
	}
	body := b[:len(b)-4]
	if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(b[len(body):]) {
		return nil, errChecksum
	}
	return body, nil
}

// EntryValueBytes returns the encoded size (version, link and checksum) of an entry with dataBytes
// bytes of data.
func EntryValueBytes(dataBytes int) int { return 1 + storage.LinkBytes(dataBytes) + 4 }

// AppendEntryValue appends the encoding of e and returns its chain hash.
func AppendEntryValue(dst []byte, prev storage.Hash, e *raft.Entry) ([]byte, storage.Hash) {
	start := len(dst)
	dst = storage.AppendLink(append(dst, entryVersion), prev, e)
	hash := storage.HashLink(dst[start+1:])
	return seal(dst, start), hash
}

// ParseEntryValue verifies the checksum of an encoded entry and decodes it. The entry's Data and
// link alias value.
func ParseEntryValue(value []byte) (e raft.Entry, prev storage.Hash, link []byte, err error) {
	body, err := unseal(value)
	switch {
	case err != nil:
		return e, prev, nil, err
	case len(body) == 0:
		return e, prev, nil, errShort
	case body[0] > entryVersion:
		return e, prev, nil, ErrNewer
	case body[0] != entryVersion:
		return e, prev, nil, errVersion
	}
	e, prev, err = storage.ParseLink(body[1:])
	return e, prev, body[1:], err
}

// Record holds the hard state and log bounds, which are stored with the entries in every
// transaction.
type Record struct {
	Incarnation raft.Incarnation
	Member      raft.MemberID
	HardState   raft.HardState
	First       uint64
	// Base is the position before First; the hash chain continues from Base. It is zero until the
	// log is compacted.
	Base raft.Mark
	// Cluster is the cluster ID as of Base. It is stored because the configuration entry may have
	// been compacted.
	Cluster raft.ClusterID
	// End is the position of the last entry. For an empty log, End.Last + 1 == First.
	End raft.Mark
	// Journal identifies the last two WAL writes applied to the key-value store, newest first.
	Journal [2]Link
}

// RecordBytes is the size of an encoded Record without its Journal field.
//
// Deprecated: use EncodedRecordBytes.
const RecordBytes = 1 + 16 + 8 + 4*8 + 8 + 2*(2*8+16) + 16 + 4

// EncodedRecordBytes is the size of an encoded Record.
const EncodedRecordBytes = RecordBytes + 2*linkBytes

func appendMark(dst []byte, m raft.Mark) []byte {
	dst = binary.BigEndian.AppendUint64(dst, m.LastTerm)
	dst = binary.BigEndian.AppendUint64(dst, m.Last)
	return append(dst, m.Hash[:]...)
}

// AppendRecord appends the encoding of r.
func AppendRecord(dst []byte, r *Record) []byte {
	start := len(dst)
	dst = append(dst, recordVersion)
	dst = append(dst, r.Incarnation[:]...)
	dst = binary.BigEndian.AppendUint64(dst, uint64(r.Member))
	dst = binary.BigEndian.AppendUint64(dst, r.HardState.Term)
	dst = binary.BigEndian.AppendUint64(dst, uint64(r.HardState.Vote))
	dst = binary.BigEndian.AppendUint64(dst, r.HardState.Commit)
	dst = binary.BigEndian.AppendUint64(dst, uint64(r.HardState.Promise))
	dst = binary.BigEndian.AppendUint64(dst, r.First)
	dst = appendMark(dst, r.Base)
	dst = appendMark(dst, r.End)
	dst = append(dst, r.Cluster[:]...)
	for _, l := range r.Journal {
		dst = appendLink(dst, l)
	}
	return seal(dst, start)
}

// ParseRecord is the inverse of AppendRecord.
func ParseRecord(b []byte) (Record, error) {
	body, err := unseal(b)
	if err != nil {
		return Record{}, err
	}
	d := decoder{b: body}
	version := d.byte()
	switch {
	case d.err != nil:
	case version > recordVersion:
		return Record{}, ErrNewer
	case version < recordVersion1:
		return Record{}, errVersion
	}
	r := Record{Incarnation: raft.Incarnation(d.bytes16()), Member: raft.MemberID(d.uint64())}
	r.HardState = raft.HardState{
		Term:    d.uint64(),
		Vote:    raft.MemberID(d.uint64()),
		Commit:  d.uint64(),
		Promise: time.Duration(d.uint64()),
	}
	r.First = d.uint64()
	r.Base = d.mark()
	r.End = d.mark()
	if version >= recordVersion2 {
		r.Cluster = raft.ClusterID(d.bytes16())
	}
	if version >= recordVersion {
		r.Journal = [2]Link{d.link(), d.link()}
	}
	if err := d.done(); err != nil {
		return Record{}, err
	}
	return r, nil
}

// valid reports whether the base is committed and immediately precedes the first entry, the terms
// do not decrease, and the promise is non-negative.
func (r *Record) valid() bool {
	return r.First == r.Base.Last+1 && r.End.Last >= r.Base.Last && r.End.LastTerm >= r.Base.LastTerm &&
		(r.End.Last > r.Base.Last || r.End == r.Base) &&
		r.HardState.Term >= r.End.LastTerm && r.HardState.Commit >= r.Base.Last && r.HardState.Promise >= 0
}

// decoder reads fields sequentially. The first missing field sets err.
type decoder struct {
	b   []byte
	err error
}

func (d *decoder) next(n int) []byte {
	if d.err != nil || len(d.b) < n {
		if d.err == nil {
			d.err = errShort
		}
		return make([]byte, min(n, 256)) // larger than any fixed-size field
	}
	out := d.b[:n]
	d.b = d.b[n:]
	return out
}

func (d *decoder) byte() byte        { return d.next(1)[0] }
func (d *decoder) uint64() uint64    { return binary.BigEndian.Uint64(d.next(8)) }
func (d *decoder) bytes16() [16]byte { return [16]byte(d.next(16)) }
func (d *decoder) uint32() uint32    { return binary.BigEndian.Uint32(d.next(4)) }
func (d *decoder) string() string    { return string(d.next(int(d.byte()))) }

func (d *decoder) mark() raft.Mark {
	return raft.Mark{LastTerm: d.uint64(), Last: d.uint64(), Hash: d.bytes16()}
}

func (d *decoder) done() error {
	if d.err == nil && len(d.b) != 0 {
		d.err = errLength
	}
	return d.err
}
