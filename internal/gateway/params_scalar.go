package gateway

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"github.com/coordd/coordd/internal/base/scalar"
)

// isScalar reports whether the parameter is a single value that scalarJSON parses.
func (k kind) isScalar() bool {
	return !k.list && (k.flag || k.integer || k.duration || k.timestamp || k.enumValues != nil)
}

// scalarJSON parses text with the parser that the flags use, and returns the value as protobuf JSON.
// A malformed number, duration, time or enum value is only quoted, so that decoding reports the error.
func (k kind) scalarJSON(name, text string) (json.RawMessage, error) {
	text = strings.TrimSpace(text)
	if k.timestamp || k.unixMillis {
		text = strings.ReplaceAll(text, " ", "+") // an unescaped + in the zone offset
	}
	switch {
	case k.flag:
		value, err := scalar.Bool(text)
		if err != nil {
			return nil, badRequest("%s %v, got %.100q", name, err, text)
		}
		return json.Marshal(value)
	case k.duration && name == "wait" && text == "forever": // valid on the command line
		return nil, badRequest("wait must be at most %v over HTTP, not forever: retry the request to wait longer", maxWait)
	case k.duration:
		return durationJSON(text), nil
	case k.size:
		return numberJSON(name, text, scalar.Size)
	case k.unixMillis:
		return numberJSON(name, text, scalar.UnixMillis)
	case k.integer:
		if digits, err := scalar.Integer(text); err == nil {
			text = digits
		}
	case k.enumValues != nil:
		text = strings.ToUpper(text)
	}
	return json.Marshal(text)
}

// numberJSON converts text with parse. The other notations of protobuf JSON, such as 64.0, remain
// valid.
func numberJSON(name, text string, parse func(string) (int64, error)) (json.RawMessage, error) {
	n, parseErr := parse(text)
	if parseErr == nil {
		return json.Marshal(strconv.FormatInt(n, 10))
	}
	if f, err := strconv.ParseFloat(text, 64); err == nil && math.Mod(f, 1) == 0 {
		return json.Marshal(text)
	}
	return nil, badRequest("invalid %s %.100q: %v", name, text, parseErr)
}
