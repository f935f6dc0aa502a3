package idgen

import (
	"fmt"
	"math"
	"math/bits"
	"strconv"
)

// Int64 is a plain sequence value. It is encoded as a JSON string, because JavaScript numbers have
// only 53 bits of precision.
type Int64 int64

// Reversed is a sequence value with its 63 bits reversed. Consecutive values are far apart, which
// avoids a write hotspot at the end of a database index. A Reversed is never negative, so it fits a
// signed 64-bit column. It is encoded as a JSON string.
type Reversed int64

// Reverse returns the bit-reversed form of number, or ErrOverflow if number is negative. It does
// not allocate.
func Reverse(number int64) (Reversed, error) {
	if number < 0 {
		return 0, fmt.Errorf("cannot bit-reverse negative number %d: %w", number, ErrOverflow)
	}
	return Reversed(bits.Reverse64(uint64(number)) >> 1), nil
}

// Number returns the original sequence value.
func (r Reversed) Number() int64 { return int64(bits.Reverse64(uint64(r)) >> 1) }

// ParseInt64 parses a decimal number in the form that String returns, without a plus sign or
// leading zeros.
func ParseInt64(s string) (Int64, error) {
	n, err := parseDecimal(s, "a number", math.MinInt64, math.MaxInt64)
	return Int64(n), err
}

// ParseReversed parses a decimal Reversed in the form that String returns, without a sign or
// leading zeros.
func ParseReversed(s string) (Reversed, error) {
	n, err := parseDecimal(s, "a bit-reversed number", 0, math.MaxInt64)
	return Reversed(n), err
}

// maxDecimal is the maximum length of a decimal int64, including the sign.
const maxDecimal = 20

// parseDecimal parses a number between lo and hi. It accepts only the canonical decimal form.
func parseDecimal(s, what string, lo, hi int64) (int64, error) {
	digits := s
	if lo < 0 && len(s) > 1 && s[0] == '-' {
		digits = s[1:]
	}
	if digits == "" {
		return 0, parseError(ErrNotID, ErrTooShort, s, "input is empty")
	}
	for i := range len(digits) {
		if digits[i] < '0' || digits[i] > '9' {
			return 0, parseError(ErrNotID, ErrAlphabet, s, "%s must contain only decimal digits", what)
		}
	}
	if digits[0] == '0' && len(s) > 1 {
		return 0, parseError(ErrNotID, ErrAlphabet, s, "%s must not have leading zeros", what)
	}
	if len(s) > maxDecimal {
		return 0, parseError(ErrNotID, ErrTooLong, s, "got %d characters, but %s has at most %d",
			len(s), what, maxDecimal)
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < lo || n > hi {
		return 0, parseError(ErrNotID, ErrOverflow, s, "%s must be at most %d", what, hi)
	}
	return n, nil
}
