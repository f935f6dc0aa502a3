package wire

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/coordd/coordd/pkg/raft"
)

// Kind identifies the type of a frame's body.
type Kind uint8

// Frame kinds.
const (
	// KindHello is the dialer's first frame.
	KindHello Kind = iota + 1
	// KindAccept accepts a hello.
	KindAccept
	// KindRefuse rejects a hello. The connection is then closed.
	KindRefuse
	// KindMessage carries a raft.Message.
	KindMessage
	// KindPing requests an immediate KindPong.
	KindPing
	// KindPong is the response to a ping.
	KindPong
	// KindRequest carries a request. The matching KindReply has the same ID.
	KindRequest
	// KindReply carries a response and is sent on the same connection as the request.
	KindReply
	// KindNotify carries a notification, which has no response.
	KindNotify
	// KindAnnounce is the only frame that an announcing node sends.
	KindAnnounce
	// KindAnnounced is the response to an announcement that was not rejected with KindRefuse.
	KindAnnounced
	// KindOffer is the dialer's side channel offer, sent on a control connection. Requires protocol
	// version 4.
	KindOffer
	// KindAgree is the response to an offer. Both bodies are opaque to this package.
	KindAgree
	numKinds
)

// HeaderBytes is the size of a frame header.
const HeaderBytes = 8

// smallFrameBytes is the largest payload that is read into the reader's internal buffer.
const smallFrameBytes = 512

// firstReadBytes limits the initial allocation for a frame, before any payload has arrived. The
// size fits a 256 KiB snapshot chunk or append plus its headers.
const firstReadBytes = 272 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// BeginFrame appends a placeholder header and the kind. The caller appends the body and then calls
// EndFrame with the original length of dst.
func BeginFrame(dst []byte, kind Kind) []byte {
	return append(dst, 0, 0, 0, 0, 0, 0, 0, 0, byte(kind))
}

// EndFrame fills in the header of the frame at offset start.
func EndFrame(dst []byte, start int) []byte {
	frame := dst[start:]
	binary.LittleEndian.PutUint32(frame, uint32(len(frame)-HeaderBytes))
	binary.LittleEndian.PutUint32(frame[4:], checksum(frame[:4], frame[HeaderBytes:]))
	return dst
}

// AppendMessageFrame appends a complete KindMessage frame to dst.
func AppendMessageFrame(dst []byte, m *raft.Message) []byte {
	start := len(dst)
	return EndFrame(AppendMessage(BeginFrame(dst, KindMessage), m), start)
}

// checksum returns the CRC of the length and the payload, so that a corrupt length is detected too.
func checksum(length, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(length, castagnoli), castagnoli, payload)
}

// Frame is a received frame.
type Frame struct {
	Kind Kind
	Body []byte
	// Owned is true if the caller owns Body. Otherwise Body is valid only until the next read.
	Owned bool
}

// Bytes returns the size of the frame on the wire.
func (f Frame) Bytes() int { return HeaderBytes + 1 + len(f.Body) }

// Message decodes the body of a KindMessage. The message shares no memory with the reader.
func (f Frame) Message() (raft.Message, error) { return decodeMessage(f.Body, f.Owned) }

// Reader reads frames from a stream. Reader is not safe for concurrent use.
type Reader struct {
	source        io.Reader
	limit         int
	sawValidFrame bool // set after the first valid frame, which rules out a foreign protocol
	header        [HeaderBytes]byte
	small         [smallFrameBytes]byte
}

// NewReader returns a Reader for source, which should be buffered. The Reader rejects a payload
// larger than limit bytes before allocating memory for it.
func NewReader(source io.Reader, limit int) *Reader { return &Reader{source: source, limit: limit} }

// SetLimit changes the payload limit for subsequent frames.
func (r *Reader) SetLimit(limit int) { r.limit = limit }

// Next reads one frame. io.EOF means that the stream ended at a frame boundary. If Broken reports
// true for the error, the rest of the stream is unusable.
func (r *Reader) Next() (Frame, error) {
	if _, err := io.ReadFull(r.source, r.header[:]); err != nil {
		return Frame{}, err
	}
	claimed := binary.LittleEndian.Uint32(r.header[:])
	if uint64(claimed) > uint64(r.limit) {
		return Frame{}, r.foreign(fmt.Errorf("%w: %d bytes, limit is %d", ErrTooLarge, claimed, r.limit))
	}
	length := int(claimed)
	if length == 0 {
		return Frame{}, fmt.Errorf("%w: empty frame", ErrMalformed)
	}
	payload, owned, err := r.payload(length)
	if err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return Frame{}, r.foreign(err)
	}
	if checksum(r.header[:4], payload) != binary.LittleEndian.Uint32(r.header[4:]) {
		return Frame{}, fmt.Errorf("%w in a frame of %d bytes", ErrChecksum, length)
	}
	kind := Kind(payload[0])
	if kind == 0 || kind >= numKinds {
		return Frame{}, fmt.Errorf("%w: unknown frame kind %d", ErrMalformed, kind)
	}
	r.sawValidFrame = true
	return Frame{Kind: kind, Body: payload[1:], Owned: owned}, nil
}

// payload reads length bytes. A small payload uses the reader's internal buffer. The buffer for a
// large payload grows as data arrives, so that a peer cannot force a large allocation just by
// claiming a length.
func (r *Reader) payload(length int) (b []byte, owned bool, err error) {
	if length <= smallFrameBytes {
		_, err = io.ReadFull(r.source, r.small[:length])
		return r.small[:length], false, err
	}
	b = make([]byte, min(length, firstReadBytes))
	for read := 0; ; {
		if _, err = io.ReadFull(r.source, b[read:]); err != nil {
			return nil, true, err
		}
		read = len(b)
		if read == length {
			return b, true, nil
		}
		b = append(b, make([]byte, min(length-read, read))...)
	}
}
