package idgen

import (
	"math"
	"strconv"
)

// Lengths of encoded 64-bit IDs. They are fixed so that the strings sort in numeric order.
const (
	// Base32Len is the length of a base 32 ID.
	Base32Len = 13
	// Base32CheckLen is the length of a base 32 ID with a check symbol.
	Base32CheckLen = Base32Len + 1
	// Base62Len is the length of a base 62 ID.
	Base62Len = 11
)

const (
	base32Digits = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
	base32Checks = base32Digits + "*~$=U"
	base62Digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
)

var (
	base32Values = makeBase32Values()
	base62Values = makeValues(base62Digits)
)

// EncodeInt formats an ID in decimal.
func EncodeInt(id int64) string { return strconv.FormatInt(id, 10) }

// DecodeInt parses a decimal ID in the form that EncodeInt returns, without a plus sign or leading
// zeros.
func DecodeInt(s string) (int64, error) {
	n, err := ParseInt64(s)
	return int64(n), err
}

// EncodeBase32 formats an ID as 13 characters of Crockford's base 32.
func EncodeBase32(id uint64) string {
	var b [Base32Len]byte
	return string(appendBase32(b[:0], id))
}

func appendBase32(dst []byte, id uint64) []byte {
	for shift := 5 * (Base32Len - 1); shift >= 0; shift -= 5 {
		dst = append(dst, base32Digits[id>>shift&31])
	}
	return dst
}

// EncodeBase32Check is like EncodeBase32 but appends Crockford's check symbol, the ID modulo 37, as
// a 14th character. The symbol detects any single wrong character and any transposition of adjacent
// characters.
func EncodeBase32Check(id uint64) string {
	var b [Base32CheckLen]byte
	return string(append(appendBase32(b[:0], id), base32Checks[id%uint64(len(base32Checks))]))
}

// DecodeBase32 parses the output of EncodeBase32. It tolerates common variations in typed input:
// either case, hyphens between characters, I and L for 1, O for 0, and omitted leading zeros.
func DecodeBase32(s string) (uint64, error) { return decodeBase32(s, s) }

// decodeBase32 parses s, which is a substring of whole. Errors quote whole.
func decodeBase32(s, whole string) (uint64, error) {
	var id uint64
	digits := 0
	for i := range len(s) {
		if s[i] == '-' && i > 0 && i < len(s)-1 {
			continue
		}
		v := base32Values[s[i]]
		if v < 0 {
			return 0, parseError(ErrNotID, ErrAlphabet, whole, "character at position %d must be 0–9 or A–Z except U", i)
		}
		digits++
		if digits > Base32Len {
			return 0, parseError(ErrNotID, ErrTooLong, whole, "a base 32 ID has at most %d characters", Base32Len)
		}
		if id > math.MaxUint64>>5 {
			return 0, parseError(ErrNotID, ErrOverflow, whole, "exceeds 64 bits")
		}
		id = id<<5 | uint64(v)
	}
	if digits == 0 {
		return 0, parseError(ErrNotID, ErrTooShort, whole, "input is empty")
	}
	return id, nil
}

// DecodeBase32Check parses the output of EncodeBase32Check and tolerates the same variations as
// DecodeBase32. It returns ErrChecksum if the check symbol does not match.
func DecodeBase32Check(s string) (uint64, error) {
	if len(s) < 2 {
		return 0, parseError(ErrNotID, ErrTooShort, s, "must have at least one digit and a check symbol")
	}
	last := len(s) - 1
	check := -1
	if v := base32Values[s[last]]; v >= 0 {
		check = int(v)
	} else {
		for i := len(base32Digits); i < len(base32Checks); i++ {
			if base32Checks[i] == s[last] || s[last] == 'u' && base32Checks[i] == 'U' {
				check = i
			}
		}
	}
	if check < 0 {
		return 0, parseError(ErrNotID, ErrAlphabet, s, "check symbol at position %d must be one of %s",
			last, base32Checks)
	}
	digits := s[:last]
	if n := len(digits); n > 1 && digits[n-1] == '-' {
		digits = digits[:n-1]
	}
	id, err := decodeBase32(digits, s)
	if err != nil {
		return 0, err
	}
	if id%uint64(len(base32Checks)) != uint64(check) {
		return 0, parseError(ErrNotID, ErrChecksum, s, "wrong check symbol")
	}
	return id, nil
}

// EncodeBase62 formats an ID as 11 characters from 0–9, A–Z and a–z.
func EncodeBase62(id uint64) string {
	var b [Base62Len]byte
	return string(appendBase62(b[:0], id))
}

func appendBase62(dst []byte, id uint64) []byte {
	var b [Base62Len]byte
	for i := Base62Len - 1; i >= 0; i-- {
		b[i] = base62Digits[id%62]
		id /= 62
	}
	return append(dst, b[:]...)
}

// DecodeBase62 is the inverse of EncodeBase62. Leading zeros may be omitted.
func DecodeBase62(s string) (uint64, error) {
	var id uint64
	if s == "" {
		return 0, parseError(ErrNotID, ErrTooShort, s, "input is empty")
	}
	for i := range len(s) {
		v := base62Values[s[i]]
		if v < 0 {
			return 0, parseError(ErrNotID, ErrAlphabet, s, "character at position %d must be 0–9, A–Z or a–z", i)
		}
		if i >= Base62Len {
			return 0, parseError(ErrNotID, ErrTooLong, s, "a base 62 ID has at most %d characters", Base62Len)
		}
		if id > (math.MaxUint64-uint64(v))/62 {
			return 0, parseError(ErrNotID, ErrOverflow, s, "exceeds 64 bits")
		}
		id = id*62 + uint64(v)
	}
	return id, nil
}

func makeValues(digits string) (t [256]int8) {
	for i := range t {
		t[i] = -1
	}
	for i := range len(digits) {
		t[digits[i]] = int8(i)
	}
	return t
}

func makeBase32Values() [256]int8 {
	t := makeValues(base32Digits)
	for _, c := range []byte(base32Digits) {
		if c >= 'A' && c <= 'Z' {
			t[c+'a'-'A'] = t[c]
		}
	}
	t['O'] = 0
	t['o'] = 0
	for _, c := range []byte("IiLl") {
		t[c] = 1
	}
	return t
}
