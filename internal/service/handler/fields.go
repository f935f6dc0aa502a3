package handler

import (
	"math"
	"time"
	"unicode"

	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/machine"
)

// Duration validates and converts an optional duration field. It returns absent if d is nil.
func Duration(field string, d *durationpb.Duration, absent time.Duration) (time.Duration, *coorddv1.Error) {
	if d == nil {
		return absent, nil
	}
	if d.CheckValid() != nil || d.Seconds > math.MaxInt64/int64(time.Second) ||
		d.Seconds < math.MinInt64/int64(time.Second) {
		return 0, BadRequest("%s is out of range", field)
	}
	return d.AsDuration(), nil
}

func nanoseconds(field string, d *durationpb.Duration) (int64, *coorddv1.Error) {
	n, bad := Duration(field, d, 0)
	return int64(n), bad
}

func durationOf(ns int64) *durationpb.Duration { return durationpb.New(time.Duration(ns)) }

// setDuration is like durationOf, but fills and returns an existing message.
func setDuration(d *durationpb.Duration, ns int64) *durationpb.Duration {
	d.Seconds = ns / 1e9
	d.Nanos = int32(ns % 1e9)
	return d
}

// wallText formats Unix nanoseconds as RFC 3339. It returns "" for 0, which means unknown.
func wallText(ns int64) string {
	if ns == 0 {
		return ""
	}
	return time.Unix(0, ns).UTC().Format(time.RFC3339Nano)
}

// CheckName validates the name of a lock or another primitive.
func CheckName(name string) *coorddv1.Error {
	if err := subjects.CheckName(name); err != nil {
		return BadName("invalid name: %v", err)
	}
	return nil
}

// checkText validates text that is displayed to users.
func checkText(field, s string, maxBytes int) *coorddv1.Error {
	if bad := machine.CheckText(field, s, maxBytes); bad != "" {
		return badRequestIf(bad)
	}
	for _, r := range s {
		if unicode.IsControl(r) {
			return BadRequest("%s contains the control character %U", field, r)
		}
	}
	return nil
}

// CheckMetadata validates the keys and the size of metadata.
func CheckMetadata(md map[string]string) *coorddv1.Error {
	if _, empty := md[""]; empty {
		return BadRequest("metadata has an empty key")
	}
	return badRequestIf(machine.CheckMetadata(md))
}

// escapedBytes returns an upper bound on the JSON-encoded size of s. Escaping expands a byte to at
// most six bytes.
func escapedBytes(s string) int {
	n := len(s)
	for i := range len(s) {
		if c := s[i]; c < 0x20 || c == '"' || c == '\\' || c == 0x7f {
			n += 5
		}
	}
	return n
}
