package wire

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/coordd/coordd/pkg/raft"
)

// Batch accumulates frames for one write. A Batch copies small data into one buffer and references
// large entry data in place, so that data must not be modified until Reset. The zero value is an
// empty batch that copies everything.
type Batch struct {
	// Refer is the minimum size, in bytes, of entry data that is referenced instead of copied. Zero
	// copies everything.
	Refer int

	copied   []byte
	refs     []reference
	referred int // total size of refs
}

// reference is uncopied data to be inserted into the batch's buffer at the given offset.
type reference struct {
	at   int
	data []byte
}

// Len returns the number of bytes in the batch.
func (b *Batch) Len() int { return len(b.copied) + b.referred }

// AddPing appends a ping frame.
func (b *Batch) AddPing(p Ping) { b.copied = AppendPing(b.copied, p) }

// AddMessage appends the same frame as AppendMessageFrame, unless the payload exceeds limit bytes
// or the message has more than MaxEntries entries. AddMessage returns the payload size and whether
// the frame was appended.
func (b *Batch) AddMessage(m *raft.Message, limit int) (size int, ok bool) {
	start := len(b.copied)
	refs := len(b.refs)
	before := b.Len()
	b.copied = appendHead(BeginFrame(b.copied, KindMessage), m)
	previous := entriesBegin(m)
	for i := range m.Entries {
		e := &m.Entries[i]
		b.copied = appendEntryHead(b.copied, &previous, e)
		if b.Refer == 0 || len(e.Data) < b.Refer {
			b.copied = append(b.copied, e.Data...)
			continue
		}
		b.refs = append(b.refs, reference{len(b.copied), e.Data})
		b.referred += len(e.Data)
	}
	size = b.Len() - before - HeaderBytes
	if size > limit || len(m.Entries) > MaxEntries {
		clear(b.refs[refs:])
		b.copied = b.copied[:start]
		b.refs = b.refs[:refs]
		b.referred = before - start
		return size, false
	}
	b.endFrame(start, b.refs[refs:], size)
	return size, true
}

// endFrame fills in the header of the last frame. start is the frame's offset in the batch's
// buffer.
func (b *Batch) endFrame(start int, refs []reference, size int) {
	header := b.copied[start : start+HeaderBytes]
	binary.LittleEndian.PutUint32(header, uint32(size))
	sum, at := crc32.Checksum(header[:4], castagnoli), start+HeaderBytes
	for _, r := range refs {
		sum = crc32.Update(sum, castagnoli, b.copied[at:r.at])
		sum = crc32.Update(sum, castagnoli, r.data)
		at = r.at
	}
	binary.LittleEndian.PutUint32(header[4:], crc32.Update(sum, castagnoli, b.copied[at:]))
}

// Pieces appends the batch's buffers to dst, in order. The buffers are valid until the batch is
// modified.
func (b *Batch) Pieces(dst [][]byte) [][]byte {
	at := 0
	for _, r := range b.refs {
		dst = append(dst, b.copied[at:r.at], r.data)
		at = r.at
	}
	if at < len(b.copied) {
		dst = append(dst, b.copied[at:])
	}
	return dst
}

// Reset empties the batch and drops its references. The internal buffer is reused if its capacity
// is at most keepBytes.
func (b *Batch) Reset(keepBytes int) {
	clear(b.refs)
	b.copied = b.copied[:0]
	b.refs = b.refs[:0]
	b.referred = 0
	if cap(b.copied) > keepBytes {
		b.copied = nil
	}
}
