package subjects

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Length limits of names.
const (
	MaxNameBytes      = 512
	MaxNamespaceBytes = 64
)

// plain marks the bytes that need no encoding in a subject: A-Za-z0-9-_/=
var plain = func() (t [256]bool) {
	for c := range t {
		switch {
		case c >= 'A' && c <= 'Z', c >= 'a' && c <= 'z', c >= '0' && c <= '9', c == '-', c == '_', c == '/', c == '=':
			t[c] = true
		}
	}
	return t
}()

func isPlain(s string) bool {
	for i := range len(s) {
		if !plain[s[i]] {
			return false
		}
	}
	return s != ""
}

// EncodeName encodes a name as one subject token. A name that contains only A-Za-z0-9-_/= is
// returned unchanged; any other becomes ~ followed by unpadded base64url.
func EncodeName(name string) string {
	if isPlain(name) {
		return name
	}
	return "~" + base64.RawURLEncoding.EncodeToString([]byte(name))
}

// DecodeName reverses [EncodeName]. It rejects non-canonical encodings, so that another spelling of
// a name cannot bypass a subject permission, and names that fail [CheckName].
func DecodeName(token string) (string, error) {
	name := token
	if !isPlain(token) {
		coded, ok := strings.CutPrefix(token, "~")
		if !ok {
			return "", fmt.Errorf("%s must be encoded in a subject: write it as %s", quote(token), EncodeName(token))
		}
		raw, err := base64.RawURLEncoding.Strict().DecodeString(coded)
		if err != nil {
			return "", fmt.Errorf("invalid encoded name %s: must be ~ followed by unpadded base64url", quote(token))
		}
		name = string(raw)
	}
	if err := CheckName(name); err != nil {
		return "", fmt.Errorf("invalid name: %w", err)
	}
	if EncodeName(name) != token {
		return "", fmt.Errorf("%s must be written as %s", quote(token), EncodeName(name))
	}
	return name, nil
}

// CheckName validates the name of a lock, sequence or other resource: 1 to 512 bytes of UTF-8
// without control characters. The error text omits the subject, so callers must prepend it, as in
// "name must not be empty".
func CheckName(name string) error {
	switch {
	case name == "":
		return errors.New("must not be empty")
	case len(name) > MaxNameBytes:
		return fmt.Errorf("too long: %d bytes (limit %d)", len(name), MaxNameBytes)
	}
	for i := 0; i < len(name); {
		r, size := rune(name[i]), 1
		if r >= utf8.RuneSelf {
			r, size = utf8.DecodeRuneInString(name[i:])
		}
		switch {
		case r == utf8.RuneError && size == 1:
			return fmt.Errorf("%s is not valid UTF-8", quote(name))
		case r < ' ' || r >= 0x7f && r < 0xa0:
			return fmt.Errorf("%s contains the control character %U", quote(name), r)
		}
		i += size
	}
	return nil
}

// CheckNamespace validates a namespace. Its errors have the same form as [CheckName] errors.
func CheckNamespace(ns string) error {
	ok := ns != "" && len(ns) <= MaxNamespaceBytes
	for i := range len(ns) {
		ok = ok && plain[ns[i]] && ns[i] != '/' && ns[i] != '='
	}
	if !ok {
		return fmt.Errorf("%s must be 1 to %d characters from A-Za-z0-9_-", quote(ns), MaxNamespaceBytes)
	}
	return nil
}

// quote formats untrusted text for a message: printable, on one line and truncated.
func quote(s string) string {
	const longest = 80
	if len(s) > longest {
		s = s[:longest] + "…"
	}
	return strconv.QuoteToASCII(s)
}
