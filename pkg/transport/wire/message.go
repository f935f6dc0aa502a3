package wire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// messageVersion is the layout version, the first byte of each message.
const messageVersion = 1

// Message flags.
const (
	flagReject = 1 << iota
	flagTransfer
	flagBlank
	knownFlags = flagReject | flagTransfer | flagBlank
)

// minEntryBytes is the minimum encoded size of an entry: five one-byte varints and the kind.
const minEntryBytes = 6

// MaxEntries is the maximum number of entries in a message. An empty entry takes ten times as much
// space in memory as on the wire, so without this limit a peer could force allocations of ten times
// the frame size limit.
const MaxEntries = 1 << 16

// AppendMessage appends the encoded body of m to dst. The encoding omits Incarnation and does not
// distinguish nil from empty entry data. raft.MsgSnapshot is not supported: every decoder rejects
// that type.
func AppendMessage(dst []byte, m *raft.Message) []byte {
	dst = appendHead(dst, m)
	previous := entriesBegin(m)
	for i := range m.Entries {
		e := &m.Entries[i]
		dst = append(appendEntryHead(dst, &previous, e), e.Data...)
	}
	return dst
}

// appendHead encodes the message fields that precede the entries.
func appendHead(dst []byte, m *raft.Message) []byte {
	var flags byte
	if m.Reject {
		flags |= flagReject
	}
	if m.Transfer {
		flags |= flagTransfer
	}
	if m.Blank {
		flags |= flagBlank
	}
	dst = append(dst, messageVersion, byte(m.Type), flags)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(m.From))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(m.To))
	dst = binary.AppendUvarint(dst, m.Term)
	dst = binary.AppendUvarint(dst, m.Index)
	dst = binary.AppendUvarint(dst, m.LogTerm)
	dst = binary.AppendUvarint(dst, m.Commit)
	dst = binary.AppendUvarint(dst, m.Hint)
	dst = binary.AppendUvarint(dst, m.Round)
	dst = binary.AppendUvarint(dst, m.Session)
	dst = binary.AppendUvarint(dst, zigzag(uint64(m.Promise)))
	return binary.AppendUvarint(dst, uint64(len(m.Entries)))
}

// deltaBase is the base for delta-encoding an entry.
type deltaBase struct{ index, term, at, wall uint64 }

// entriesBegin returns the delta base for a message's first entry.
func entriesBegin(m *raft.Message) deltaBase { return deltaBase{index: m.Index, term: m.LogTerm} }

// appendEntryHead encodes an entry without its data, and advances previous to that entry.
func appendEntryHead(dst []byte, previous *deltaBase, e *raft.Entry) []byte {
	dst = appendDelta(dst, previous.index+1, e.Index)
	dst = appendDelta(dst, previous.term, e.Term)
	dst = appendDelta(dst, previous.at, uint64(e.Time))
	dst = appendDelta(dst, previous.wall, uint64(e.Wall))
	dst = append(dst, byte(e.Kind))
	*previous = deltaBase{e.Index, e.Term, uint64(e.Time), uint64(e.Wall)}
	return binary.AppendUvarint(dst, uint64(len(e.Data)))
}

// DecodeMessage decodes a message body. The entry data aliases b, so the caller must not modify b
// afterwards.
func DecodeMessage(b []byte) (raft.Message, error) { return decodeMessage(b, true) }

// decodeMessage decodes a message body. The entry data is copied unless owned is true.
func decodeMessage(b []byte, owned bool) (raft.Message, error) {
	c := cursor{rest: b}
	if v := c.byte(); v != messageVersion {
		return raft.Message{}, fmt.Errorf("%w: unsupported message layout %d", ErrMalformed, v)
	}
	m := raft.Message{Type: raft.MessageType(c.byte())}
	flags := c.byte()
	if !m.Type.Valid() || m.Type == raft.MsgSnapshot || flags&^knownFlags != 0 {
		return raft.Message{}, fmt.Errorf("%w: message of type %d with flags %#x", ErrMalformed, uint8(m.Type), flags)
	}
	m.Reject = flags&flagReject != 0
	m.Transfer = flags&flagTransfer != 0
	m.Blank = flags&flagBlank != 0
	m.From = raft.MemberID(c.uint64())
	m.To = raft.MemberID(c.uint64())
	m.Term = c.uvarint()
	m.Index = c.uvarint()
	m.LogTerm = c.uvarint()
	m.Commit = c.uvarint()
	m.Hint = c.uvarint()
	m.Round = c.uvarint()
	m.Session = c.uvarint()
	m.Promise = time.Duration(unzigzag(c.uvarint()))
	count := c.uvarint()
	if c.bad || count > min(MaxEntries, uint64(len(c.rest)/minEntryBytes)) {
		return raft.Message{}, fmt.Errorf("%w: invalid %s message (%d bytes)", ErrMalformed, m.Type, len(b))
	}
	if count > 0 {
		m.Entries = make([]raft.Entry, count)
		if !owned {
			c.rest = bytes.Clone(c.rest)
		}
		decodeEntries(&c, &m)
	}
	if c.bad || len(c.rest) != 0 {
		return raft.Message{}, fmt.Errorf("%w: invalid %s message (%d bytes, %d entries)",
			ErrMalformed, m.Type, len(b), count)
	}
	return m, nil
}

// decodeEntries fills m.Entries.
func decodeEntries(c *cursor, m *raft.Message) {
	index := m.Index
	term := m.LogTerm
	var at, wall uint64
	for i := range m.Entries {
		e := &m.Entries[i]
		index = c.delta(index + 1)
		term = c.delta(term)
		at = c.delta(at)
		wall = c.delta(wall)
		kind := raft.EntryKind(c.byte())
		if kind > raft.EntryConfig {
			c.fail()
		}
		*e = raft.Entry{Index: index, Term: term, Time: int64(at), Wall: int64(wall), Kind: kind}
		if n := c.uvarint(); n > 0 {
			e.Data = c.bytes(n)
		}
		if c.bad {
			return
		}
	}
}
