package wire

import (
	"encoding/binary"
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// The range of supported protocol versions. Version 1 is unsupported, because it did not send the
// incarnation of a witnessed mark, which the receiver needs. Version 3 added the cluster name hash,
// the configuration index, and the Messages class with its frames; these are unavailable on a
// version 2 connection. Version 4 added the transport name and side channel negotiation
// (KindOffer).
const (
	// MinVersion is the oldest supported protocol version.
	MinVersion uint16 = 2
	// MaxVersion is the newest supported protocol version.
	MaxVersion uint16 = 4
)

// messagesVersion is the first version with the Messages class, announcements and name hashes.
const messagesVersion = 3

// NamedVersion is the first version in which a node sends its transport name. Earlier versions
// imply TCP.
const NamedVersion = 4

// formerTransport is the transport assumed for nodes that do not send a transport name.
const formerTransport = "tcp"

// HandshakeLimit is the maximum frame payload before the handshake completes. The largest such
// frame is an announcement.
const HandshakeLimit = 12 << 10

// MinVersionOf returns the lowest protocol version that supports a class.
func MinVersionOf(class transport.Class) uint16 {
	if class == transport.Messages {
		return messagesVersion
	}
	return MinVersion
}

// Size limits for handshake strings, in bytes.
const (
	maxNameBytes    = 255
	maxAddressBytes = 512
	maxKindBytes    = 32 // rejection kinds and transport names
	maxTextBytes    = 1024
)

// magic is the prefix of every handshake body.
const magic = "coorddPR"

// Hello is the dialer's handshake message.
type Hello struct {
	MinVersion, MaxVersion uint16
	Class                  transport.Class
	Expected               raft.MemberID // member that the dialer expects to reach
	Self                   transport.Identity
	Address                string // the dialer's advertised address
	// Witnessed is the latest mark that the dialer has seen from the expected member.
	Witnessed transport.Witnessed
}

// Accept is the listener's response to an accepted Hello.
type Accept struct {
	Version uint16 // negotiated protocol version
	Self    transport.Identity
	// Witnessed is the latest mark that the listener has seen from the dialer.
	Witnessed transport.Witnessed
}

// Refuse is the listener's response to a rejected Hello.
type Refuse struct {
	MinVersion, MaxVersion uint16 // versions that the listener supports
	Kind                   transport.Rejection
	Text                   string
}

// AppendHello appends a complete KindHello frame to dst, truncating oversized strings.
func AppendHello(dst []byte, h *Hello) []byte {
	start := len(dst)
	dst = appendPreamble(BeginFrame(dst, KindHello), h.MinVersion, h.MaxVersion)
	dst = append(dst, byte(h.Class))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(h.Expected))
	dst = appendIdentity(dst, &h.Self)
	dst = appendText(dst, h.Address, maxAddressBytes)
	dst = appendWitnessed(dst, &h.Witnessed)
	if h.MaxVersion >= messagesVersion {
		dst = appendIdentityExtension(dst, &h.Self)
	}
	dst = appendProcess(appendTransport(dst, h.MaxVersion, &h.Self), &h.Self)
	return EndFrame(dst, start)
}

// DecodeHello decodes the body of a KindHello frame. If the error is ErrVersion, only the version
// fields are set.
func DecodeHello(b []byte) (Hello, error) {
	c := cursor{rest: b}
	var h Hello
	h.MinVersion, h.MaxVersion = preamble(&c)
	if c.bad || h.MinVersion > h.MaxVersion {
		return Hello{}, fmt.Errorf("%w: invalid hello (%d bytes)", ErrMalformed, len(b))
	}
	if _, err := Choose(h.MinVersion, h.MaxVersion); err != nil {
		return h, err
	}
	h.Class = transport.Class(c.byte())
	h.Expected = raft.MemberID(c.uint64())
	h.Self = identity(&c)
	h.Address = c.text(maxAddressBytes)
	h.Witnessed = witnessed(&c)
	if h.MaxVersion >= messagesVersion {
		identityExtension(&c, &h.Self)
	}
	h.Self.Transport = transportName(&c, h.MaxVersion)
	h.Self.Process = process(&c)
	if c.bad || h.Class >= transport.NumClasses || h.MaxVersion < MinVersionOf(h.Class) {
		return Hello{}, fmt.Errorf("%w: invalid hello (%d bytes)", ErrMalformed, len(b))
	}
	return h, nil
}

// AppendAccept appends a complete KindAccept frame to dst.
func AppendAccept(dst []byte, a *Accept) []byte {
	start := len(dst)
	dst = appendPreamble(BeginFrame(dst, KindAccept), a.Version, a.Version)
	dst = appendIdentity(dst, &a.Self)
	dst = appendWitnessed(dst, &a.Witnessed)
	if a.Version >= messagesVersion {
		dst = appendIdentityExtension(dst, &a.Self)
	}
	dst = appendProcess(appendTransport(dst, a.Version, &a.Self), &a.Self)
	return EndFrame(dst, start)
}

// DecodeAccept decodes the body of a KindAccept frame.
func DecodeAccept(b []byte) (Accept, error) {
	c := cursor{rest: b}
	var a Accept
	lowest, highest := preamble(&c)
	a.Version = highest
	a.Self = identity(&c)
	a.Witnessed = witnessed(&c)
	if a.Version >= messagesVersion {
		identityExtension(&c, &a.Self)
	}
	a.Self.Transport = transportName(&c, a.Version)
	a.Self.Process = process(&c)
	if c.bad || lowest != highest {
		return Accept{}, fmt.Errorf("%w: invalid accept (%d bytes)", ErrMalformed, len(b))
	}
	if a.Version < MinVersion || a.Version > MaxVersion {
		return a, fmt.Errorf("%w: peer selected unsupported version %d", ErrVersion, a.Version)
	}
	return a, nil
}

// AppendRefuse appends a complete KindRefuse frame to dst, truncating oversized strings.
func AppendRefuse(dst []byte, r *Refuse) []byte {
	start := len(dst)
	dst = appendPreamble(BeginFrame(dst, KindRefuse), r.MinVersion, r.MaxVersion)
	dst = appendText(dst, string(r.Kind), maxKindBytes)
	dst = appendText(dst, r.Text, maxTextBytes)
	return EndFrame(dst, start)
}

// DecodeRefuse decodes the body of a KindRefuse frame.
func DecodeRefuse(b []byte) (Refuse, error) {
	c := cursor{rest: b}
	var r Refuse
	r.MinVersion, r.MaxVersion = preamble(&c)
	r.Kind = transport.Rejection(c.text(maxKindBytes))
	r.Text = c.text(maxTextBytes)
	if c.bad {
		return Refuse{}, fmt.Errorf("%w: invalid rejection (%d bytes)", ErrMalformed, len(b))
	}
	return r, nil
}

// Choose returns the highest protocol version that both sides support.
func Choose(theirMin, theirMax uint16) (uint16, error) {
	chosen := min(theirMax, MaxVersion)
	if chosen < max(theirMin, MinVersion) {
		return 0, fmt.Errorf("%w: peer supports versions %d to %d, this node supports %d to %d",
			ErrVersion, theirMin, theirMax, MinVersion, MaxVersion)
	}
	return chosen, nil
}

// appendPreamble encodes the version-independent handshake prefix.
func appendPreamble(dst []byte, lowest, highest uint16) []byte {
	dst = append(dst, magic...)
	dst = binary.LittleEndian.AppendUint16(dst, lowest)
	return binary.LittleEndian.AppendUint16(dst, highest)
}

// preamble decodes the version-independent handshake prefix.
func preamble(c *cursor) (lowest, highest uint16) {
	if string(c.bytes(uint64(len(magic)))) != magic {
		c.fail()
	}
	return c.uint16(), c.uint16()
}

func appendIdentity(dst []byte, id *transport.Identity) []byte {
	dst = append(dst, id.Cluster[:]...)
	dst = append(dst, id.ClusterHash[:]...)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(id.Member))
	dst = append(dst, id.Incarnation[:]...)
	dst = appendText(dst, id.Name, maxNameBytes)
	return appendMark(dst, id.MarkSlot, id.Mark)
}

func identity(c *cursor) (id transport.Identity) {
	id.Cluster = c.array16()
	id.ClusterHash = c.array16()
	id.Member = raft.MemberID(c.uint64())
	id.Incarnation = c.array16()
	id.Name = c.text(maxNameBytes)
	id.MarkSlot, id.Mark = mark(c)
	return id
}

// appendIdentityExtension encodes the identity fields added in version 3.
func appendIdentityExtension(dst []byte, id *transport.Identity) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, id.NameHash[:]...), id.ConfigIndex)
}

func identityExtension(c *cursor, id *transport.Identity) {
	id.NameHash = c.array16()
	id.ConfigIndex = c.uint64()
}

// appendTransport encodes the identity field added in version 4. The field is encoded after all
// older fields, so that earlier versions ignore it.
func appendTransport(dst []byte, version uint16, id *transport.Identity) []byte {
	if version < NamedVersion {
		return dst
	}
	return appendText(dst, id.Transport, maxKindBytes)
}

func transportName(c *cursor, version uint16) string {
	if version < NamedVersion {
		return formerTransport
	}
	return c.text(maxKindBytes)
}

// processTag precedes the process ID. Any future field added after the transport name must use a
// different tag.
const processTag = "proc"

// appendProcess encodes the process ID, if set. Older nodes ignore the field.
func appendProcess(dst []byte, id *transport.Identity) []byte {
	if id.Process == 0 {
		return dst
	}
	return binary.LittleEndian.AppendUint64(append(dst, processTag...), id.Process)
}

// process decodes the output of appendProcess, or returns 0 if the field is absent.
func process(c *cursor) uint64 {
	if len(c.rest) < len(processTag)+8 || string(c.rest[:len(processTag)]) != processTag {
		return 0
	}
	c.bytes(uint64(len(processTag)))
	return c.uint64()
}

// appendWitnessed encodes the slot and mark at their version 1 position, followed by the
// incarnation.
func appendWitnessed(dst []byte, w *transport.Witnessed) []byte {
	dst = appendMark(dst, w.Slot, w.Mark)
	return append(dst, w.Incarnation[:]...)
}

func witnessed(c *cursor) (w transport.Witnessed) {
	w.Slot, w.Mark = mark(c)
	w.Incarnation = c.array16()
	return w
}

func appendMark(dst []byte, slot uint64, m raft.Mark) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, slot)
	dst = binary.LittleEndian.AppendUint64(dst, m.LastTerm)
	dst = binary.LittleEndian.AppendUint64(dst, m.Last)
	return append(dst, m.Hash[:]...)
}

func mark(c *cursor) (slot uint64, m raft.Mark) {
	slot = c.uint64()
	m.LastTerm = c.uint64()
	m.Last = c.uint64()
	m.Hash = c.array16()
	return slot, m
}
