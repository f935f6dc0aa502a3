package wire

import (
	"encoding/binary"
	"fmt"

	"github.com/coordd/coordd/pkg/transport"
)

// BodyLimit is the maximum payload of a request, reply or notification frame: the maximum body plus
// its headers.
const BodyLimit = transport.MaxBodyBytes + 64

// maxErrorBytes limits the text of a handler's error.
const maxErrorBytes = 4 << 10

// Status is the outcome of a request or an announcement.
type Status uint8

// Reply statuses.
const (
	// StatusDone means that Body is the response.
	StatusDone Status = iota
	// StatusFailed means that Body is the handler's error text.
	StatusFailed
	// StatusBusy means that the handler did not run and the caller may retry. Body is empty.
	StatusBusy
	numStatuses
)

// Request is an application request or its retry.
type Request struct {
	ID   transport.RequestID
	Body []byte
}

// Reply is the response to a Request.
type Reply struct {
	ID     transport.RequestID
	Status Status
	Body   []byte
}

// ReplyOf builds the Reply for a handler's result.
func ReplyOf(id transport.RequestID, a transport.Answer) Reply {
	if a.Failed {
		return Reply{ID: id, Status: StatusFailed, Body: a.Body}
	}
	return Reply{ID: id, Body: a.Body}
}

// ErrorText converts an error to a reply body, truncated to the size limit and without control
// characters.
func ErrorText(err error) []byte { return appendText(nil, err.Error(), maxErrorBytes)[2:] }

// AppendRequest appends a complete KindRequest frame to dst.
func AppendRequest(dst []byte, r *Request) []byte {
	start := len(dst)
	dst = append(BeginFrame(dst, KindRequest), r.ID[:]...)
	return EndFrame(append(dst, r.Body...), start)
}

// DecodeRequest decodes the body of a KindRequest frame. The result's Body aliases b.
func DecodeRequest(b []byte) (Request, error) {
	c := cursor{rest: b}
	r := Request{ID: c.array16(), Body: c.rest}
	if c.bad || len(r.Body) > transport.MaxBodyBytes {
		return Request{}, fmt.Errorf("%w: invalid request (%d bytes)", ErrMalformed, len(b))
	}
	return r, nil
}

// AppendReply appends a complete KindReply frame to dst.
func AppendReply(dst []byte, r *Reply) []byte {
	start := len(dst)
	dst = append(append(BeginFrame(dst, KindReply), r.ID[:]...), byte(r.Status))
	return EndFrame(append(dst, r.Body...), start)
}

// DecodeReply decodes the body of a KindReply frame. The result's Body aliases b.
func DecodeReply(b []byte) (Reply, error) {
	c := cursor{rest: b}
	r := Reply{ID: c.array16()}
	if r.Status, r.Body = outcome(&c); c.bad {
		return Reply{}, fmt.Errorf("%w: invalid reply (%d bytes)", ErrMalformed, len(b))
	}
	return r, nil
}

// outcome decodes a status and the body that fills the rest of the frame.
func outcome(c *cursor) (Status, []byte) {
	status := Status(c.byte())
	body := c.rest
	switch {
	case status >= numStatuses, len(body) > transport.MaxBodyBytes:
		c.fail()
	case status == StatusFailed && (len(body) > maxErrorBytes || !printable(body)):
		c.fail()
	case status == StatusBusy && len(body) > 0:
		c.fail()
	}
	return status, body
}

// AppendNotify appends a complete KindNotify frame to dst.
func AppendNotify(dst, body []byte) []byte {
	start := len(dst)
	return EndFrame(append(BeginFrame(dst, KindNotify), body...), start)
}

// DecodeNotify checks the size of a KindNotify body and returns the body unchanged.
func DecodeNotify(b []byte) ([]byte, error) {
	if len(b) > transport.MaxBodyBytes {
		return nil, fmt.Errorf("%w: invalid notification (%d bytes)", ErrMalformed, len(b))
	}
	return b, nil
}

// Announce is the message that a non-member sends to a node's address, without knowing the node's
// identity. Announce has the same preamble as Hello.
type Announce struct {
	MinVersion, MaxVersion uint16
	Self                   transport.Identity
	Address                string // the dialed address
	Body                   []byte
}

// Announced is the response to an Announce.
type Announced struct {
	Version uint16
	Self    transport.Identity // identity of the responding node
	Status  Status
	Body    []byte
}

// AppendAnnounce appends a complete KindAnnounce frame to dst, truncating oversized strings.
func AppendAnnounce(dst []byte, a *Announce) []byte {
	start := len(dst)
	dst = appendPreamble(BeginFrame(dst, KindAnnounce), a.MinVersion, a.MaxVersion)
	dst = appendIdentityExtension(appendIdentity(dst, &a.Self), &a.Self)
	dst = appendText(dst, a.Address, maxAddressBytes)
	dst = binary.LittleEndian.AppendUint16(dst, uint16(len(a.Body)))
	dst = appendProcess(appendTransport(append(dst, a.Body...), a.MaxVersion, &a.Self), &a.Self)
	return EndFrame(dst, start)
}

// DecodeAnnounce decodes the body of a KindAnnounce frame. If the error is ErrVersion, only the
// version fields are set.
func DecodeAnnounce(b []byte) (Announce, error) {
	c := cursor{rest: b}
	var a Announce
	a.MinVersion, a.MaxVersion = preamble(&c)
	if c.bad || a.MinVersion > a.MaxVersion {
		return Announce{}, fmt.Errorf("%w: invalid announcement (%d bytes)", ErrMalformed, len(b))
	}
	if version, err := Choose(a.MinVersion, a.MaxVersion); err != nil || version < messagesVersion {
		return Announce{MinVersion: a.MinVersion, MaxVersion: a.MaxVersion},
			fmt.Errorf("%w: announcing peer supports versions %d to %d", ErrVersion, a.MinVersion, a.MaxVersion)
	}
	a.Self = identity(&c)
	identityExtension(&c, &a.Self)
	a.Address = c.text(maxAddressBytes)
	n := c.uint16()
	if n > transport.MaxAnnounceBytes {
		c.fail()
	}
	a.Body = c.bytes(uint64(n))
	a.Self.Transport = transportName(&c, a.MaxVersion)
	a.Self.Process = process(&c)
	if c.bad {
		return Announce{}, fmt.Errorf("%w: invalid announcement (%d bytes)", ErrMalformed, len(b))
	}
	return a, nil
}

// AppendAnnounced appends a complete KindAnnounced frame to dst.
func AppendAnnounced(dst []byte, a *Announced) []byte {
	start := len(dst)
	dst = appendPreamble(BeginFrame(dst, KindAnnounced), a.Version, a.Version)
	dst = appendIdentityExtension(appendIdentity(dst, &a.Self), &a.Self)
	dst = append(appendTransport(dst, a.Version, &a.Self), byte(a.Status))
	return EndFrame(append(dst, a.Body...), start)
}

// AnnouncedLimit is the maximum payload of a KindAnnounced frame.
const AnnouncedLimit = BodyLimit + 1<<10

// DecodeAnnounced decodes the body of a KindAnnounced frame. The result's Body aliases b.
func DecodeAnnounced(b []byte) (Announced, error) {
	c := cursor{rest: b}
	var a Announced
	lowest, highest := preamble(&c)
	a.Version = highest
	if !c.bad && lowest == highest && (highest < messagesVersion || highest > MaxVersion) {
		return Announced{}, fmt.Errorf("%w: peer selected unsupported version %d", ErrVersion, highest)
	}
	a.Self = identity(&c)
	identityExtension(&c, &a.Self)
	a.Self.Transport = transportName(&c, a.Version)
	if a.Status, a.Body = outcome(&c); c.bad || lowest != highest {
		return Announced{}, fmt.Errorf("%w: invalid announcement response (%d bytes)", ErrMalformed, len(b))
	}
	return a, nil
}
