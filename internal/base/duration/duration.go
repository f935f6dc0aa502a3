package duration

import (
	"errors"
	"math"
	"strings"
	"time"
)

// ErrSyntax and ErrRange are the errors of Parse. Each completes a sentence that starts with the
// name of a setting.
var (
	ErrSyntax = errors.New("must be a duration with a unit, such as 500ms, 15s, 10m, 1h30m or 35d")
	ErrRange  = errors.New("is out of range")
)

var units = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "\u00b5s": time.Microsecond, "\u03bcs": time.Microsecond,
	"ms": time.Millisecond, "s": time.Second, "m": time.Minute, "h": time.Hour, "d": 24 * time.Hour,
}

const digits = "0123456789"

// Parse accepts the syntax of [time.ParseDuration] and the unit d, which is always 24 hours. Unlike
// that function, Parse uses no floats: each term is exact, rounded down to a nanosecond.
func Parse(text string) (time.Duration, error) {
	text, negative := strings.CutPrefix(text, "-")
	limit := uint64(math.MaxInt64)
	if negative {
		limit++
	} else {
		text = strings.TrimPrefix(text, "+")
	}
	if text == "0" {
		return 0, nil
	}
	var sum uint64
	for {
		rest := strings.TrimLeft(text, digits+".")
		whole, fraction, _ := strings.Cut(text[:len(text)-len(rest)], ".")
		end := strings.IndexAny(rest, digits+".")
		if end < 0 {
			end = len(rest)
		}
		unit := uint64(units[rest[:end]])
		if unit == 0 || whole+fraction == "" || strings.Contains(fraction, ".") {
			return 0, ErrSyntax
		}
		term, ok := nanoseconds(whole, fraction, unit, limit-sum)
		if !ok {
			return 0, ErrRange
		}
		sum, text = sum+term, rest[end:]
		if text == "" {
			break
		}
	}
	if negative {
		return -time.Duration(sum), nil
	}
	return time.Duration(sum), nil
}

// nanoseconds converts whole.fraction, in the given unit, to nanoseconds. It returns false if the
// result exceeds limit.
func nanoseconds(whole, fraction string, unit, limit uint64) (uint64, bool) {
	var count, part uint64
	for i := range len(whole) {
		if count > limit/10 {
			return 0, false
		}
		count = count*10 + uint64(whole[i]-'0')
	}
	if count > limit/unit {
		return 0, false
	}
	for i := len(fraction) - 1; i >= 0; i-- {
		part = (part + uint64(fraction[i]-'0')*unit) / 10
	}
	return count*unit + part, count*unit+part <= limit
}
