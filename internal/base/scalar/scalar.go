package scalar

import (
	"cmp"
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const digitGroups = `[0-9]+(?:_[0-9]+)*`

var (
	integerPattern = regexp.MustCompile(`^[+-]?` + digitGroups + `$`)
	// The bounds keep the arithmetic cheap for any input.
	exponentPattern = regexp.MustCompile(`^[+-]?[0-9]{1,32}(\.[0-9]{0,32})?[eE][+-]?[0-9]{1,2}$`)
)

// Integer validates a decimal integer of any magnitude, and returns the integer without a plus sign,
// underscores or leading zeros. Other parsers would reject a leading zero or treat it as octal.
// Integer also expands an exponent that gives a whole number, because Helm and jq print 1e+06.
func Integer(text string) (string, error) {
	text = strings.TrimSpace(text)
	if exponentPattern.MatchString(text) {
		if n, ok := new(big.Rat).SetString(text); ok && n.IsInt() {
			return n.Num().String(), nil
		}
	}
	if !integerPattern.MatchString(text) {
		return "", errors.New("must be a decimal integer, such as 5000")
	}
	digits := strings.TrimLeft(strings.ReplaceAll(text, "_", ""), "+-")
	digits = cmp.Or(strings.TrimLeft(digits, "0"), "0")
	if text[0] == '-' {
		return "-" + digits, nil
	}
	return digits, nil
}

// Bool parses the common spellings of a boolean, including those of YAML, in any case.
func Bool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "1", "yes", "y", "on":
		return true, nil
	case "false", "f", "0", "no", "n", "off":
		return false, nil
	}
	return false, errors.New("must be true or false")
}

var errTime = errors.New("must be an RFC 3339 time, such as 2026-01-31T12:00:00Z, or Unix milliseconds")

// UnixMillis parses a time in RFC 3339 format or as Unix milliseconds. It rounds up, so that a lower
// bound is never lowered.
func UnixMillis(text string) (int64, error) {
	if digits, err := Integer(text); err == nil {
		ms, err := strconv.ParseInt(digits, 10, 64)
		if err != nil {
			return 0, errTime
		}
		return ms, nil
	}
	t, err := time.Parse(time.RFC3339Nano, strings.TrimSpace(text))
	if err != nil {
		return 0, errTime
	}
	ms := t.UnixMilli()
	if t.Nanosecond()%int(time.Millisecond) != 0 {
		ms++
	}
	return ms, nil
}
