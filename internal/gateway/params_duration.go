package gateway

import (
	"fmt"
	"strings"
	"time"
)

var durationUnits = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "\u00b5s": time.Microsecond, "\u03bcs": time.Microsecond,
	"ms": time.Millisecond, "s": time.Second, "m": time.Minute, "h": time.Hour,
}

// inSeconds rewrites a duration such as 500ms or 1m30s in the notation of protobuf JSON, exact to
// the nanosecond. Any other text is returned unchanged, so that decoding reports the error.
func inSeconds(text string) string {
	// ParseDuration checks syntax and range only: its result is computed with a float.
	if _, err := time.ParseDuration(text); err != nil {
		return text
	}
	ns, sign := nanoseconds(strings.TrimLeft(text, "+-")), ""
	if text[0] == '-' && ns != 0 {
		sign = "-"
	}
	seconds := strings.TrimRight(fmt.Sprintf("%s%d.%09d", sign, ns/1e9, ns%1e9), "0")
	return strings.TrimSuffix(seconds, ".") + "s"
}

// nanoseconds adds up the terms of a valid unsigned duration, each rounded down to a nanosecond.
func nanoseconds(text string) (sum uint64) {
	const numeric = "0123456789."
	for text != "" {
		rest := strings.TrimLeft(text, numeric)
		whole, fraction, _ := strings.Cut(text[:len(text)-len(rest)], ".")
		end := strings.IndexAny(rest, numeric)
		if end < 0 {
			end = len(rest)
		}
		unit := uint64(durationUnits[rest[:end]])
		var count, part uint64
		for i := range len(whole) {
			count = count*10 + uint64(whole[i]-'0')
		}
		for i := len(fraction) - 1; i >= 0; i-- {
			part = (part + uint64(fraction[i]-'0')*unit) / 10
		}
		sum, text = sum+count*unit+part, rest[end:]
	}
	return sum
}
