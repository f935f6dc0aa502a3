package node

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
)

// frameKind is the first byte of every Messenger payload. It distinguishes the node's internal
// messages from application messages.
type frameKind byte

const (
	frameUser     frameKind = iota // for OnRequest and OnNotify
	frameChunk                     // snapshot chunk
	frameAnnounce                  // announcement to forward to the leader
	frameMemberOp                  // operation forwarded to the leader
	frameProbe                     // liveness probe
	frameProposal                  // proposal forwarded to the leader
	frameConflict                  // the sender stops, because its log conflicts with the receiver's
)

// framed returns body prefixed with kind.
func framed(kind frameKind, body []byte) []byte {
	return append(append(make([]byte, 0, len(body)+1), byte(kind)), body...)
}

// chunk is one piece of a snapshot transfer. A chunk without data asks the receiver for the
// starting offset.
type chunk struct {
	term        uint64
	session     uint64 // the core's session number for the receiver
	incarnation raft.Incarnation
	meta        raft.SnapshotMeta
	size        int64 // size of the whole file
	offset      int64 // file offset of data
	data        []byte
}

func (c *chunk) encode() []byte {
	meta := c.meta.Encode()
	b := append(make([]byte, 0, 64+len(meta)+len(c.data)), byte(frameChunk))
	b = binary.AppendUvarint(b, c.term)
	b = binary.AppendUvarint(b, c.session)
	b = append(b, c.incarnation[:]...)
	b = binary.AppendUvarint(b, uint64(c.size))
	b = binary.AppendUvarint(b, uint64(c.offset))
	b = binary.AppendUvarint(b, uint64(len(meta)))
	b = append(b, meta...)
	return append(b, c.data...)
}

// errFrame indicates that a message from another node cannot be decoded.
var errFrame = errors.New("node: malformed message")

// maxFileBytes is the largest snapshot size that the decoder accepts.
const maxFileBytes = 1 << 50

// decodeChunk decodes a chunk frame without its leading kind byte.
func decodeChunk(b []byte) (c chunk, err error) {
	number := func(limit uint64) uint64 {
		v, n := binary.Uvarint(b)
		if n <= 0 || v > limit {
			b, err = nil, errFrame
			return 0
		}
		b = b[n:]
		return v
	}
	c.term = number(1 << 63)
	c.session = number(1 << 63)
	if len(b) < len(c.incarnation) {
		return c, errFrame
	}
	b = b[copy(c.incarnation[:], b):]
	c.size = int64(number(maxFileBytes))
	c.offset = int64(number(maxFileBytes))
	length := number(uint64(len(b)))
	if err != nil || length > uint64(len(b)) {
		return c, errFrame
	}
	if c.meta, err = raft.DecodeSnapshotMeta(b[:length]); err != nil {
		return c, fmt.Errorf("%w: %w", errFrame, err)
	}
	c.data = b[length:]
	if c.offset+int64(len(c.data)) > c.size {
		return c, errFrame
	}
	return c, nil
}

// progress is the response to a chunk.
type progress struct {
	state  progressState
	offset int64 // next offset that the receiver expects
}

type progressState byte

const (
	progressMore    progressState = iota // continue at offset
	progressDone                         // delivered to the receiver's core
	progressCorrupt                      // verification failed; restart the transfer
	progressBusy                         // the receiver's disk is full, or the receiver is not ready
	numProgressStates
)

func (p progress) encode() []byte {
	return binary.AppendUvarint([]byte{byte(p.state)}, uint64(p.offset))
}

func decodeProgress(b []byte) (progress, error) {
	if len(b) < 2 || progressState(b[0]) >= numProgressStates {
		return progress{}, errFrame
	}
	offset, n := binary.Uvarint(b[1:])
	if n != len(b)-1 || offset > maxFileBytes {
		return progress{}, errFrame
	}
	return progress{progressState(b[0]), int64(offset)}, nil
}
