package idgen

import (
	"encoding/binary"
	"fmt"
)

// Limits of version 7 UUIDs.
const (
	// MaxV7Number is the largest counter value (58 bits). Version 7 has no space for a sequence ID,
	// so all version 7 UUIDs of a cluster share one counter.
	MaxV7Number = 1<<58 - 1
	// MaxV7Millis is the last representable millisecond, in the year 10889.
	MaxV7Millis = 1<<48 - 1
)

// V7Info holds the decoded fields of a version 7 UUID.
type V7Info struct {
	Millis int64  // Unix time
	Number uint64 // value of the cluster-wide counter, 58 bits
	Domain uint16 // cluster's ID domain
}

// V7 encodes a value of the cluster-wide counter as a version 7 UUID. Bit 0 is the most
// significant:
//
//	0–47     Unix milliseconds
//	48–51    0111
//	52–63    number[41:30]
//	64–65    10
//	66–95    number[29:0]
//	96–111   number[57:42]
//	112–127  domain
//
// The number and domain make the UUID unique. The time is only for sorting, so clock errors cannot
// cause duplicates. UUIDs sort by time, and within a millisecond by number as long as the number is
// below 2^42.
//
// V7 returns ErrTimeOverflow for a time before 1970 or after MaxV7Millis, and ErrOverflow for a
// number above MaxV7Number. It does not allocate.
func V7(millis int64, number uint64, domain uint16) (u UUID, err error) {
	err = u.PutV7(millis, number, domain)
	return u, err
}

// PutV7 is like V7 but writes the result to u, which is unchanged on error. Use it in functions
// that return UUIDs: each return by value copies the array, and copying an array just after writing
// it in two halves stalls the CPU.
func (u *UUID) PutV7(millis int64, number uint64, domain uint16) error {
	if uint64(millis) > MaxV7Millis || number > MaxV7Number {
		return v7RangeError(millis, number)
	}
	binary.BigEndian.PutUint64(u[0:], uint64(millis)<<16|7<<12|number>>30&0xfff)
	binary.BigEndian.PutUint64(u[8:], 0b10<<62|number&(1<<30-1)<<32|number>>42<<16|uint64(domain))
	return nil
}

func v7RangeError(millis int64, number uint64) error {
	if number > MaxV7Number {
		return fmt.Errorf("version 7 UUID: invalid number %d: %w", number, ErrOverflow)
	}
	return fmt.Errorf("version 7 UUID: invalid Unix time %d ms: %w", millis, ErrTimeOverflow)
}

// DecodeV7 is the inverse of V7. It returns ErrOtherUUID for a UUID of another version or variant.
// Version 7 has no checksum, so a sealed UUID or one from another program decodes to meaningless
// fields.
func DecodeV7(u UUID) (V7Info, error) {
	if err := u.checkVersion(7); err != nil {
		return V7Info{}, err
	}
	hi, lo := binary.BigEndian.Uint64(u[0:]), binary.BigEndian.Uint64(u[8:])
	return V7Info{
		Millis: int64(hi >> 16),
		Number: hi&0xfff<<30 | lo>>32&(1<<30-1) | lo>>16&0xffff<<42,
		Domain: uint16(lo),
	}, nil
}

// checkVersion returns ErrOtherUUID unless u has the RFC 9562 variant and the given version.
func (u UUID) checkVersion(version int) error {
	switch {
	case !u.IsRFC():
		return fmt.Errorf("%w: variant is not RFC 9562", ErrOtherUUID)
	case u.Version() != version:
		return fmt.Errorf("%w: got version %d, want %d", ErrOtherUUID, u.Version(), version)
	}
	return nil
}
