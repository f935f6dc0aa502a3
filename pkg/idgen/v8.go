package idgen

import (
	"encoding/binary"
	"fmt"
)

// LayoutV8 is the value of the layout field in version 8 UUIDs. No other layout is defined.
const LayoutV8 = 4

// Info holds the decoded fields of a version 8 UUID.
type Info struct {
	Version    int
	Layout     int
	Seq        uint64 // sequence value, as 64 unsigned bits
	Domain     uint16 // cluster's ID domain
	SequenceID uint32 // 24 bits
}

// V8 encodes a sequence value as a version 8 UUID. Bit 0 is the most significant:
//
//	0–47     seq[63:16]
//	48–51    1000
//	52–63    seq[15:4]
//	64–65    10
//	66–69    seq[3:0]
//	70–85    domain
//	86–109   sequence ID
//	110–113  layout
//	114–127  CRC-14/GSM of bits 0–113
//
// Only the low 24 bits of sequenceID are used; an ID from a Range always fits. V8 does not
// allocate.
func V8(seq uint64, domain uint16, sequenceID uint32) (u UUID) {
	hi, lo := v8High(seq), v8Rest(domain, sequenceID)|seq&0xf<<58
	binary.BigEndian.PutUint64(u[0:], hi)
	binary.BigEndian.PutUint64(u[8:], lo|uint64(crc14(hi, lo)))
	return u
}

// v8High returns the first half of a UUID.
func v8High(seq uint64) uint64 { return seq&^0xffff | 8<<12 | seq>>4&0xfff }

// v8Rest returns the constant fields of a UUID's second half, excluding the number and checksum.
func v8Rest(domain uint16, sequenceID uint32) uint64 {
	return 0b10<<62 | uint64(domain)<<42 | uint64(sequenceID&MaxSequenceID)<<18 | LayoutV8<<14
}

// V8Series generates the UUIDs of one range faster than V8. The checksum is linear, so the
// contribution of the shared bits is computed once. The fast path covers the 2^24 numbers that
// share their upper 40 bits with the first; other numbers are encoded correctly but slightly more
// slowly. A V8Series is immutable and safe for concurrent use.
type V8Series struct {
	upper     uint64 // first >> 24
	rest      uint64 // v8Rest
	upperPart uint16 // checksum contribution of upper
	restPart  uint16 // checksum contribution of rest, after the number's last four bits
}

// NewV8Series returns a V8Series for a range that starts at first.
func NewV8Series(first uint64, domain uint16, sequenceID uint32) V8Series {
	rest := v8Rest(domain, sequenceID)
	return V8Series{first >> 24, rest, crcUpper(first), crcRest(rest)}
}

// UUID is equivalent to V8 with the domain and sequence ID of the series. It does not allocate.
func (s *V8Series) UUID(seq uint64) (u UUID) {
	s.Put(&u, seq)
	return u
}

// Put is like UUID but writes the result to u, which avoids a copy; see UUID.PutV7.
func (s *V8Series) Put(u *UUID, seq uint64) {
	part := s.upperPart
	if seq>>24 != s.upper {
		part = crcUpper(seq)
	}
	hi, lo := v8High(seq), s.rest|seq&0xf<<58
	binary.BigEndian.PutUint64(u[0:], hi)
	binary.BigEndian.PutUint64(u[8:], lo|uint64(part^crcNumber(hi, lo)^s.restPart))
}

// DecodeV8 is the inverse of V8. It returns ErrOtherUUID for a UUID of another version, variant or
// layout, and ErrChecksum if the checksum does not match.
func DecodeV8(u UUID) (Info, error) {
	hi, lo := binary.BigEndian.Uint64(u[0:]), binary.BigEndian.Uint64(u[8:])
	info := Info{
		Version:    u.Version(),
		Layout:     int(lo >> 14 & 0xf),
		Seq:        hi&^0xffff | hi&0xfff<<4 | lo>>58&0xf,
		Domain:     uint16(lo >> 42),
		SequenceID: uint32(lo>>18) & MaxSequenceID,
	}
	if err := u.checkVersion(8); err != nil {
		return Info{}, err
	}
	switch {
	case info.Layout != LayoutV8 && uint16(lo&crcMask) == crc14(hi, lo):
		return Info{}, fmt.Errorf("%w: unknown layout %d", ErrOtherUUID, info.Layout)
	case uint16(lo&crcMask) != crc14(hi, lo):
		return Info{}, ErrChecksum
	}
	return info, nil
}
