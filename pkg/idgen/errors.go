package idgen

import (
	"errors"
	"fmt"
)

// What parsers refuse wraps ErrNotID, or ErrNotUUID for UUIDs, and one of the reasons below.
var (
	ErrNotID   = errors.New("not an ID in this format")
	ErrNotUUID = errors.New("not a UUID")
)

// The reasons.
var (
	ErrTooShort = errors.New("too short")
	ErrTooLong  = errors.New("too long")
	ErrAlphabet = errors.New("a character that does not belong there")
	// ErrOverflow is also wrapped by what the constructors refuse: a number, a worker or a step that the layout has no
	// room for.
	ErrOverflow = errors.New("more than the layout has room for")
	// ErrChecksum is a check value that doesn't fit the rest.
	ErrChecksum = errors.New("checksum is wrong: mistyped, or not made by coordd")
	// ErrOtherUUID is a UUID of another version, variant or layout.
	ErrOtherUUID = errors.New("not one of coordd's UUIDs of this version")
	// ErrFormat is a format that there is not; see Formats.
	ErrFormat = errors.New("unknown format")
)

// ErrTimeOverflow is wrapped by what the constructors of layouts with a time refuse: a clock before the layout's first
// millisecond, or past its last one. It is TIME_OVERFLOW in the protocol.
var ErrTimeOverflow = errors.New("time is outside of what the layout can express")

// parseError returns the error for a text s that is not an ID: the expected format, the reason and
// details.
func parseError(what, reason error, s, format string, args ...any) error {
	return fmt.Errorf("%w: %q: %w: %s", what, clip(s), reason, fmt.Sprintf(format, args...))
}

// clip bounds what of a wrong input is shown in an error.
func clip(s string) string {
	if len(s) > 64 {
		return s[:64] + "…"
	}
	return s
}
