package duration

import (
	"errors"
	"math"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"1d": day, "35d": 35 * day, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, "-1d1ns": -day - 1, "+.5d": 12 * time.Hour, "0d": 0,
		"0": 0, "-0": 0, "1.s": time.Second, "1.14s": 1140 * time.Millisecond, "0.99999999999999999999d": day - 1,
		"106751d23h47m16.854775807s": math.MaxInt64, "-9223372036854775808ns": math.MinInt64,
	} {
		if got, err := Parse(text); got != want || err != nil {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
	for want, texts := range map[error][]string{
		ErrSyntax: {"", "-", "d", ".d", "1", "00", "1d2", "1 d", "1D", "1day", "1w", "1.2.3d", "1d-1h", "-+1d", "1e3d"},
		ErrRange:  {"106752d", "106751d24h", "106751.999d", "9223372036854775808ns", "18446744073709551617ns"},
	} {
		for _, text := range texts {
			if got, err := Parse(text); !errors.Is(err, want) {
				t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
			}
		}
	}
}

func TestParseAgreesWithTheStandardLibrary(t *testing.T) {
	t.Parallel()
	parts := []string{"", "0", "17", ".", ".5", "-", "+", "h", "m", "s", "us", "\u00b5s"}
	var extend func(text string, more int)
	extend = func(text string, more int) {
		if more > 0 {
			for _, part := range parts {
				extend(text+part, more-1)
			}
			return
		}
		want, wantErr := time.ParseDuration(text)
		// The standard library's float can be off by a nanosecond.
		if got, err := Parse(text); (err == nil) != (wantErr == nil) || (got-want).Abs() > 1 {
			t.Errorf("%q: got %v, %v; want %v, %v", text, got, err, want, wantErr)
		}
	}
	extend("", 5)
}
